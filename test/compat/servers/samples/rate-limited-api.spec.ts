import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { LockManager } from '../../../../lib/core/index.js';
import { RedisBackend } from '../../../../lib/entries/redis.js';
import { type RedisServer, startRedisServer } from '../../../support/servers/redis-server.js';
import { until } from '../../../support/time/until.js';
import { type HttpResponse, send } from './http.js';
import { ManualServer } from './manual-server.js';
import { SampleProcess } from './sample-process.js';

const LIMIT = 3;
const MODULE = 'test/compat/servers/samples/quotes.module.ts';

describe('the semaphore of docs/locking.md with two replicas', () => {
  const replicas: SampleProcess[] = [];
  let redis: RedisServer;
  let partner: ManualServer;
  let locks: LockManager;

  beforeAll(async () => {
    redis = await startRedisServer();
    partner = await new ManualServer().start();
    locks = new LockManager({ backend: new RedisBackend({ url: redis.url }) });
    const env = { REDIS_URL: redis.url, PARTNER_URL: partner.url };
    const started = ['one', 'other'].map(() => SampleProcess.start(MODULE, env));
    replicas.push(...(await Promise.all(started)));
  });
  afterAll(async () => {
    for (const replica of replicas) await replica.stop();
    await locks?.close();
    await partner?.stop();
    await redis?.stop();
  });

  it('sends at most three requests at a time to the partner, and answers all clients', async () => {
    const requests = Array.from({ length: 12 }, (_, n) => requestQuote(n));
    await until('the partner has three requests, and others wait in the queue', async () => {
      const { waiters } = await locks.inspect('partner');
      return partner.pending === LIMIT && waiters.length >= replicas.length;
    });
    for (const price of requests.keys()) await partner.respond(String(price));

    const answers = await Promise.all(requests);
    expect(answers.map(({ status }) => status)).toEqual(requests.map(() => 200));
    expect(partner.maxConcurrent).toBe(LIMIT);
  });

  it('answers 423 with Retry-After to a client whose waitMs is over', async () => {
    const requests = Array.from({ length: LIMIT }, (_, n) => requestQuote(n));
    await until('the partner has three requests', () => partner.pending === LIMIT);
    const { status, headers } = await requestQuote(LIMIT);
    expect(status).toBe(423);
    expect(Number(headers.get('retry-after'))).toBeGreaterThanOrEqual(5);
    expect(partner.pending).toBe(LIMIT);

    for (const _ of requests) await partner.respond('1');
    expect((await Promise.all(requests)).map(({ status }) => status)).toEqual([200, 200, 200]);
  });

  function requestQuote(n: number): Promise<HttpResponse> {
    return send('GET', `${replicas[n % replicas.length]!.url}/quotes/${n}`);
  }
});
