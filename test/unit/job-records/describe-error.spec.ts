import { describe, expect, it } from '@jest/globals';
import { describeError, MAX_ERROR_BYTES } from '../../../lib/job-records/describe-error.js';

const describeFully = (error: unknown): string => describeError(error, { includeMessage: true });
const describeMessage = (message: string): string => describeFully(new Error(message)).replace('Error: ', '');

describe('describeError', () => {
  it.each([
    ['no connection to postgres://app:sesame@db:5432/shop', 'no connection to postgres://***@db:5432/***'],
    ['redis://:ses@me@cache:6379 is down', 'redis://***@cache:6379 is down'],
    ['mongodb://app:sesame@a:1,b:2/?tls=true', 'mongodb://***@a:1,b:2/***'],
    ['bad URL amqp://app:12/ses#ame@mq', 'bad URL amqp://***'],
    ['bad URL amqp://app:open sesame@mq', 'bad URL amqp://*** ***'],
    ['POST https://hooks.example.com/T1/sesame: 404', 'POST https://hooks.example.com/***: 404'],
    ['GET /orders?sig=sesame failed', 'GET /orders?*** failed'],
    ['dial app:sesame@tcp(db)/shop', 'dial ***'],
    ['sent Bearer sesame to the shop', 'sent Bearer *** to the shop'],
    ['Authorization: Basic c2VzYW1l', 'Authorization: ***'],
    ['Cookie: a=sesame; b=sesame', 'Cookie: ***'],
    ['X-Api-Key: sesame', 'X-Api-Key: ***'],
    ['Server=db;Pwd=ses;ame', 'Server=db;Pwd=***'],
    ['DB_PASSWORD = sesame was refused', 'DB_PASSWORD = *** was refused'],
    ['secretAccessKey=sesame', 'secretAccessKey=***'],
    ['failed: dump --password sesame shop', 'failed: dump --password *** shop'],
    ['the password is sesame', 'the password is ***'],
    ['Invalid password for user bob: sesame', 'Invalid password for user bob: ***'],
    ['password for admin is open sesame', 'password for admin is ***'],
    ['the token is invalid: sesame', 'the token is ***'],
    ['Incorrect API key provided: sesame', 'Incorrect API key provided: ***'],
    [`Duplicate entry 'it's sesame' in "se\\"same`, `Duplicate entry '***' in "***"`],
    ['rejected {"a":{"b":1},"c":"sesame"}', 'rejected ***'],
    ['(name)=(open (sesame)) already exists', '(name)=***'],
    ['no user ann@shop.test', 'no user ***'],
    ['refused sk_test_0sesame0sesame', 'refused ***'],
    ['refused eyJhbGc.eyJzdWI.sesame', 'refused ***'],
    ['card 4242 4242 4242 4242 of 12345678', 'card *** of ***'],
    ['\nfirst line\nsesame', 'first line'],
    [`${'a1'.repeat(990)} mysql://sesame:1234@db`, '***'],
  ])('hides the secret in case %#', (message, expected) => {
    expect(describeMessage(message)).toBe(expected);
  });

  it.each([
    'connect ECONNREFUSED 10.0.0.12:5432',
    'Request failed with status code 503',
    'duplicate key value violates unique constraint',
    'password authentication failed',
    'The token has expired.',
    'The password is wrong.',
    'Unauthorized: no such account',
    "The import can't read the supplier's file",
    'timeout of 30000ms exceeded at 2026-03-01T02:00:00Z',
  ])('keeps "%s" readable', (message) => {
    expect(describeMessage(message)).toBe(message);
  });

  it('has the name and the code, and no other property', () => {
    const error = Object.assign(new TypeError('no route', { cause: 'sesame' }), { code: 'ENETDOWN', body: 'sesame' });
    expect(describeFully(error)).toBe('TypeError [ENETDOWN]: no route');
    expect(describeError(error, { includeMessage: false })).toBe('TypeError [ENETDOWN]');
    expect(describeFully(Object.assign(error, { name: 'pwd=sesame', code: 'sesame-1' }))).toBe('Error: no route');
  });

  it('describes any thrown value', () => {
    expect(describeFully('sesame')).toBe('A value of type string was thrown');
    expect(describeFully({ message: 'sesame' })).toBe('A value of type object was thrown');
    expect(describeFully(Object.assign(new Error(), { message: 1 }))).toBe('Error');
    expect(describeMessage('a\u001b[2Jb')).toBe('a [2Jb');
  });

  it.each(['word ', '😀 ', '\\ ', '\ud800 ', 'key ', '://a.b,'])('limits the size of a repeated %j', (part) => {
    const text = describeFully(new Error(`${part.repeat(250)}! `.repeat(100)));
    expect(Buffer.byteLength(JSON.stringify(text))).toBeLessThanOrEqual(MAX_ERROR_BYTES);
  });
});
