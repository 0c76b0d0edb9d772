import { describe, expect, it } from '@jest/globals';
import { MongoStore } from '../../../../lib/backends/mongodb/mongo.store.js';
import { LockConfigError } from '../../../../lib/core/index.js';
import { MongoBackend, type MongoBackendOptions } from '../../../../lib/entries/mongodb.js';
import { closeAfterTest, expectAdvice } from '../../../support/backends/store-setup.js';

const url = 'mongodb://user:swordfish@127.0.0.1:1/shop';

describe('the options of MongoBackend', () => {
  it.each<[string, object, string]>([
    ['no URL', { url: undefined }, 'exactly one of url, client and connection'],
    ['a URL and a client', { url, client: { db: () => ({}) } }, 'exactly one of url, client and connection'],
    ['the URL of another database', { url: 'postgres://user:swordfish@host' }, 'begins with mongodb://'],
    ['a Mongoose connection as the client', { client: { db: {}, getClient: () => ({}) } }, 'the option connection'],
    ['a client as the connection', { connection: { db: () => ({}) } }, 'the option client'],
    ['an empty database', { url, database: '' }, 'database must be the name of a database, not ""'],
    ['a database that is no string', { url, database: null }, 'database must be the name of a database'],
    ['an empty collection', { url, collection: '' }, 'collection must be'],
    ['a system collection', { url, collection: 'system.profile' }, 'collection must be'],
    ['a timeout of 0', { url, commandTimeoutMs: 0 }, 'commandTimeoutMs'],
    ['an unknown option', { url, table: 'locks' }, 'table'],
  ])('are refused with %s', (_name, options, advice) => {
    const create = (): MongoBackend => new MongoBackend(options as MongoBackendOptions);
    expect(create).toThrow(LockConfigError);
    expect(create).toThrow(advice);
    expect(create).not.toThrow('swordfish');
  });

  it.each([
    'mongodb://user:swordfish@host',
    'mongodb://user:swordfish@a:1,b:2/',
    'mongodb://user:swordfish@host?authSource=admin&tlsCAFile=/etc/ca.pem',
    'mongodb://user:swordfish@%2Ftmp%2Fmongodb.sock/#shop',
    'mongodb+srv://user:swordfish@cluster.example.com/?retryWrites=true&w=majority',
  ])('need the option database with the URL %s', (bareUrl) => {
    const create = (): MongoBackend => new MongoBackend({ url: bareUrl });
    expect(create).toThrow(LockConfigError);
    expect(create).toThrow(/no database.*"test".*option database/);
    expect(create).not.toThrow('swordfish');
    closeAfterTest(new MongoBackend({ url: bareUrl, database: 'shop' }));
  });

  it.each(['mongodb://host/test', 'mongodb+srv://a.example.com/shop?w=1', 'mongodb://host/?w=1&dbName=shop'])(
    'accept the database of the URL %s',
    (fullUrl) => expect(() => closeAfterTest(new MongoBackend({ url: fullUrl }))).not.toThrow(),
  );

  it.each([
    'mongodb://user:swordfish@/shop',
    'mongodb://user:swordfish/shop',
    'mongodb://user:swordfish?@host/shop',
    `${url}?swordfish=1`,
  ])('fail the first call, without the password, if the driver rejects the URL %s', (invalidUrl) =>
    expectAdvice(closeAfterTest(new MongoStore({ url: invalidUrl })).read('key'), 'url is invalid'),
  );
});
