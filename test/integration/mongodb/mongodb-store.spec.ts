import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { type Collection, type Db, MongoClient, type MongoClientOptions } from 'mongodb';
import mongoose from 'mongoose';
import { MongoStore } from '../../../lib/backends/mongodb/mongo.store.js';
import { VERSION_BLOCK_SIZE } from '../../../lib/backends/mongodb/version-counter.js';
import type { Version } from '../../../lib/entries/backend.js';
import { describeStoreConformance } from '../../../lib/entries/conformance.js';
import type { MongoBackendOptions } from '../../../lib/entries/mongodb.js';
import { createWrite, getVersion, writeAll } from '../../../lib/testing/conformance/store/store-calls.js';
import {
  A,
  afterTest,
  B,
  closeAfterTest,
  createTableName,
  expectAdvice,
  getWrittenVersion,
  listKeys,
  startProxy,
  watchKey,
} from '../../support/backends/store-setup.js';
import { getMongoDbUrl, type MongoDbServer, startMongoDb } from '../../support/servers/mongodb-server.js';
import {
  testChanges,
  testExpiryOfEdits,
  testOptionalFeatures,
  waitForStableCallCount,
} from '../../support/suites/store-extras.js';
import { until } from '../../support/time/until.js';

const HOUR_MS = 3_600_000;

/** The id of the document from which versions are drawn. */
const COUNTER = 0;

const CHANGE_STREAM_HISTORY_LOST = 286;

let server: MongoDbServer;
let database: Db;

beforeAll(async () => {
  server = await startMongoDb();
  database = server.client.db();
});
afterAll(() => server.stop());

function open(collection: string, connection: MongoBackendOptions = { url: server.url }): MongoStore {
  return closeAfterTest(new MongoStore({ ...connection, collection, commandTimeoutMs: 30_000 }));
}

/** Returns a client of the application. */
function createClient(options: MongoClientOptions = {}): MongoClient {
  return closeAfterTest(new MongoClient(server.url, options));
}

function getCollection(name: string): Collection<{ _id: string | number }> {
  return database.collection(name);
}

function listIds(collection: string): Promise<unknown[]> {
  return getCollection(collection).distinct('_id');
}

/** Inserts and deletes a key, as a holder of its lock does. Returns the version that the key had. */
async function useKey(store: MongoStore, key: string): Promise<Version> {
  const version = await getWrittenVersion(store.write(createWrite(key, B, null, true)));
  await getWrittenVersion(store.write(createWrite(key, null, version, true)));
  return version;
}

describe('a value in MongoDB', () => {
  describeStoreConformance({
    name: 'MongoDB',
    createStores: () => {
      const collection = createTableName();
      return [open(collection), open(collection)];
    },
  });
  testOptionalFeatures(() => open(createTableName()));
  testExpiryOfEdits(() => {
    const collection = createTableName();
    const readExpiry = async () =>
      (await database.collection<{ expiresAt?: Date }>(collection).findOne())?.expiresAt?.getTime() ?? null;
    return { store: open(collection), readExpiry };
  });

  it('has an age that is not negative, and not above the time since it was written', async () => {
    const collection = createTableName();
    const store = open(collection);
    const startedAt = Date.now();
    await store.write(createWrite('key', A, null, true));
    // A read is a write on the server, which must not reset the age.
    const ageMs = await until('it has aged', async () => {
      const age = (await store.read('key'))?.ageMs ?? 0;
      return age > 1_000 && age;
    });
    expect(ageMs).toBeLessThanOrEqual(Date.now() - startedAt);

    await getCollection(collection).updateOne({ _id: 'key' }, { $set: { writtenAt: new Date(Date.now() + HOUR_MS) } });
    expect(await store.read('key')).toMatchObject({ ageMs: 0 });
  });

  it('is kept under a key that looks like a field path or like the id of the counter', async () => {
    const store = open(createTableName());
    const keys = ['$$NOW', '$version', '0', 'a.b'];
    const inserted = await writeAll(
      store,
      keys.map((key) => createWrite(key, A, null)),
    );
    for (const [index, key] of keys.entries()) {
      const version = await getWrittenVersion(store.write(createWrite(key, B, getVersion(inserted[index]), true)));
      expect(await store.read(key)).toMatchObject({ version, value: B });
    }
    expect(await listKeys(store, '')).toEqual(keys);
  });
});

describe('the collection of the locks', () => {
  it('has versions that rise after the collection was dropped, and gets its TTL index again', async () => {
    const collection = createTableName();
    const store = open(collection);
    const before = await useKey(store, 'key');
    await getCollection(collection).drop();
    expect(await useKey(store, 'key')).toBeGreaterThan(before);
    expect(await getCollection(collection).indexes()).toContainEqual(
      expect.objectContaining({ key: { expiresAt: 1 }, expireAfterSeconds: 0 }),
    );
  });

  it('has versions that rise after batches have used up a block, although the clock was set back', async () => {
    const collection = createTableName();
    const store = open(collection);
    await useKey(store, 'key');
    // The counter looks as if it was last used an hour from now.
    await getCollection(collection).updateOne({ _id: COUNTER }, [
      { $set: { block: { $add: ['$block', HOUR_MS * 1_000] } } },
    ]);
    let version = await getWrittenVersion(store.write(createWrite('key', A, null)));
    for (let count = 0; count < VERSION_BLOCK_SIZE; count += 1) {
      const [result] = await store.writeBatch([createWrite('key', B, version)]);
      version = getVersion(result);
    }
    await getWrittenVersion(store.write(createWrite('key', null, version)));
    await getCollection(collection).deleteOne({ _id: 'key' });
    expect(await useKey(store, 'key')).toBeGreaterThan(version);
  });

  it('keeps a key that was deleted, read or written in vain only for a minute', async () => {
    const collection = createTableName();
    const store = open(collection);
    const version = await useKey(store, 'used');
    const inserted = await writeAll(store, [createWrite('a', A, null), createWrite('b', A, null)]);
    await writeAll(
      store,
      ['a', 'b'].map((key, index) => createWrite(key, null, getVersion(inserted[index]))),
    );
    await store.read('read');
    await store.write(createWrite('checked', null, null, true));
    await store.write(createWrite('updated', A, version, true));
    await store.write(createWrite('deleted', null, version, true));
    expect(await listKeys(store, '')).toEqual([]);
    const staysLonger = { expiresAt: { $not: { $lte: new Date(Date.now() + 60_001) } } };
    expect(await getCollection(collection).distinct('_id', staysLonger)).toEqual([COUNTER]);
  });

  it.each([{}, { version: '3' }, { version: 3 }])(
    'leaves a document of another program as it is (%j)',
    async (fields) => {
      const collection = createTableName();
      const store = open(collection);
      await store.read('first');
      const foreign = { _id: 'key', name: 'Alice', ...fields };
      await getCollection(collection).insertOne(foreign);
      await expectAdvice(store.write(createWrite('key', A, null, true)), 'other documents');
      await expectAdvice(store.read('key'), 'other documents');
      expect(await store.writeBatch([createWrite('key', A, null)])).toStrictEqual([undefined]);
      expect(await getCollection(collection).findOne({ _id: 'key' })).toEqual(foreign);
    },
  );

  it('loses the values whose lifetime has ended long ago, and no other', async () => {
    const collection = createTableName();
    const store = open(collection);
    await store.write({ key: 'crashed', next: A, expected: null, notify: false, claimLifetimeMs: 1_000 });
    await store.write({ key: 'long', next: A, expected: null, notify: false, claimLifetimeMs: HOUR_MS });
    await store.write(
      createWrite(
        'forever',
        A,
        await getWrittenVersion(
          store.write({ key: 'forever', next: A, expected: null, notify: false, claimLifetimeMs: 1_000 }),
        ),
        true,
      ),
    );
    // Moves all expiry dates, as if an hour had passed.
    await getCollection(collection).updateMany({ expiresAt: { $type: 'date' } }, [
      { $set: { expiresAt: { $subtract: ['$expiresAt', HOUR_MS] } } },
    ]);
    await until('the server has deleted the value', async () => !(await listIds(collection)).includes('crashed'));
    expect(await listIds(collection)).toEqual([COUNTER, 'forever', 'long']);
  });

  it.each([
    ['has a collation', { collation: { locale: 'en', strength: 2 } }, 'collation'],
    ['is capped', { capped: true, size: 4_096 }, 'capped'],
    ['is a view', { viewOn: 'other', pipeline: [] }, 'view'],
  ])('is refused if it %s, and works once it was dropped', async (_name, options, advice) => {
    const collection = createTableName();
    await database.createCollection(collection, options);
    const store = open(collection);
    await expectAdvice(store.write(createWrite('key', A, null, true)), advice);
    await expectAdvice(store.read('key'), '--table');
    await expectAdvice(store.read('key'), advice);
    await getCollection(collection).drop();
    await useKey(store, 'key');
  });
});

describe('the changes in MongoDB', () => {
  testChanges(async () => {
    const collection = createTableName();
    const filter = { ns: `test.${collection}`, 'cursor.tailable': true };
    const listStreams = (): Promise<unknown[]> =>
      server.admin.aggregate([{ $currentOp: { idleCursors: true } }, { $match: filter }]).toArray();
    return {
      store: open(collection, { url: `${server.url}&appName=${collection}` }),
      writer: open(collection),
      // After a lost connection, the driver resumes a change stream by itself. After this error, it does not.
      cut: async () => {
        await until('there is one change stream', async () => (await listStreams()).length === 1);
        const data = { failCommands: ['getMore'], appName: collection, errorCode: CHANGE_STREAM_HISTORY_LOST };
        await server.admin.command({ configureFailPoint: 'failCommand', mode: { times: 1 }, data });
      },
    };
  });

  it('are reported if they happened while the connection was lost', async () => {
    const collection = createTableName();
    const proxy = await startProxy(server.port);
    const [store, writer] = [open(collection, { url: getMongoDbUrl(proxy.port) }), open(collection)];
    const seen = watchKey(store, 'key');
    const before = await waitForStableCallCount(seen);
    proxy.refuse();
    proxy.resetConnections();
    await writer.write(createWrite('key', A, null, true));
    await proxy.accept();
    await until('the change is reported', () => seen.calls > before);
  });
});

describe('the connections to MongoDB', () => {
  it('are closed while the store is idle, and opened again by the next call', async () => {
    const proxy = await startProxy(server.port);
    const store = open(createTableName(), { url: getMongoDbUrl(proxy.port) });
    const version = await getWrittenVersion(store.write(createWrite('key', A, null, true)));
    await until('all connections are closed', () => proxy.connections === 0);
    expect(await store.read('key')).toMatchObject({ version });
  });

  it('stay open if they are those of the client of the application', async () => {
    const client = createClient();
    let wasClosed = false;
    client.on('topologyClosed', () => (wasClosed = true));
    const collection = createTableName();
    const store = open(collection, { client, database: 'other' });
    await store.write(createWrite('key', A, null, true));
    await store.close();
    expect(wasClosed).toBe(false);
    expect(await client.db('other').collection(collection).distinct('_id')).toEqual([COUNTER, 'key']);
  });

  it('stay open if they are those of a Mongoose connection, which may still be connecting', async () => {
    const connection = mongoose.createConnection(server.url, { dbName: 'shop' });
    afterTest(() => connection.close());
    const collection = createTableName();
    const store = open(collection, { connection });
    const version = await getWrittenVersion(store.write(createWrite('key', A, null, true)));
    expect(await store.read('key')).toMatchObject({ version, value: A });
    await store.close();
    expect(connection.readyState).toBe(mongoose.ConnectionStates.connected);
    expect(await server.client.db('shop').collection(collection).distinct('_id')).toEqual([COUNTER, 'key']);
  });

  it.each<MongoClientOptions>([
    { useBigInt64: true },
    { promoteLongs: false },
    { promoteValues: false },
    { promoteBuffers: true },
    { raw: true },
    { ignoreUndefined: true, writeConcern: { w: 0 }, readPreference: 'secondary' },
    { serverApi: { version: '1', strict: true } },
  ])('work with the options %j of the application', async (options) => {
    const store = open(createTableName(), { client: createClient(options) });
    const first = await getWrittenVersion(store.write(createWrite('taken', A, null, true)));
    const results = await writeAll(store, [createWrite('taken', B, null), createWrite('free', B, null)]);
    expect(results).toMatchObject([{ ok: false, current: { version: first, value: A } }, { ok: true }]);
    expect(await store.write(createWrite('taken', B, first - 1n, true))).toMatchObject({ ok: false });
    await getWrittenVersion(store.write(createWrite('taken', null, first, true)));
    expect(await listKeys(store, '')).toEqual(['free']);
  });
});
