// The stored formats of version 1.0 on MongoDB. A failure means a breaking change: processes with
// different versions would misread each other in a rolling deploy. Change the code, not the expected values.
import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { MemoryBackend } from 'nestjs-locked/memory';
import { MongoBackend } from 'nestjs-locked/mongodb';
import { fence } from 'nestjs-locked/transactions';
import { type MongoDbServer, startMongoDb } from '../../support/servers/mongodb-server.js';
import { formatQueue, testCasFormats, THIS_TIME, ZERO_AGE } from './cas-formats.js';
import { FUTURE_SEQUENCE, openLocks, PATIENT } from './version-1.js';

interface StoredDocument {
  readonly _id: string | number;
  readonly [field: string]: unknown;
}

let server: MongoDbServer;
const openBackend = () => new MongoBackend({ url: server.url, commandTimeoutMs: 30_000 });
const getCollection = (name = 'nestjs_locked') =>
  server.client.db().collection<StoredDocument>(name, { useBigInt64: true });

beforeAll(async () => {
  server = await startMongoDb();
});
afterAll(() => server?.stop());

testCasFormats({
  openBackend,
  async read(key) {
    const { value, version } = { ...(await getCollection().findOne({ _id: key })) };
    return typeof value === 'string' ? { value, version: BigInt(String(version)) } : undefined;
  },
  async plant(key, value) {
    await getCollection().insertOne({ _id: key, value, version: 1_000n, writtenAt: new Date() });
    return 1_000n;
  },
  async advanceCounter() {
    await getCollection().updateOne({ _id: 0 }, { $set: { block: FUTURE_SEQUENCE } }, { upsert: true });
    // The process that has allocated a block may use all of its 100 versions.
    return FUTURE_SEQUENCE + 99n;
  },
  watcherFields: [0, expect.stringMatching(/^[\da-f]{16}$/)],
});

it('writes the fields of a document, its index, and the field that announces a release', async () => {
  const locks = openLocks(openBackend());
  const lock = await locks.acquire('abc');
  const fields = Object.keys({ ...(await getCollection().findOne({ _id: 'abc' })) });
  expect(fields.toSorted()).toEqual(['_id', 'expiresAt', 'value', 'version', 'writtenAt']);
  expect(await getCollection().indexes()).toContainEqual(expect.objectContaining({ name: 'expiresAt_1' }));
  await lock.release();
  const version = lock.fencingToken / 1_024n;
  const expiresAt = expect.any(Date);
  expect(await getCollection().findOne({ _id: 'abc' })).toEqual({ _id: 'abc', version, expiresAt });

  const queue = ['holder', 'waiter'].map((id) => [id, 1, 1, 0, THIS_TIME, 1, 600_000, Date.now(), 0, ZERO_AGE, 0]);
  const value = formatQueue(...queue);
  await getCollection().insertOne({ _id: 'xyz', value, version: 1_000n, writtenAt: new Date() });
  await locks.forceRelease('xyz', { claim: 'holder' });
  const written = await getCollection().findOne({ _id: 'xyz' });
  expect(written?.['notice']).toBe(`all ${written?.['version']} ${String(written?.['value']).slice(0, 128)}`);
});

it('takes a key whose document is a placeholder with a negative version', async () => {
  await getCollection().insertOne({ _id: 'placeholder', version: -5n, expiresAt: new Date(Date.now() + 600_000) });
  expect(await openLocks(openBackend()).run('placeholder', { ...PATIENT, waitMs: 0 }, () => 'ran')).toBe('ran');
});

it('writes a fencing token, and obeys a larger token', async () => {
  const database = server.client.db();
  await database.createCollection('nestjs_locked_fences');
  const locks = openLocks(new MemoryBackend());
  const runFenced = () =>
    locks.run('order:1', async (lock) => {
      await server.client.withSession((session) => session.withTransaction(() => fence(session, { database })));
      return lock.fencingToken;
    });
  const fences = getCollection('nestjs_locked_fences');

  const token = await runFenced();
  expect(await fences.find().toArray()).toEqual([
    { _id: 'order:1', token, writer: expect.any(String), updatedAt: expect.any(Date) },
  ]);

  await fences.updateOne({ _id: 'order:1' }, { $set: { token: 9_000_000_000_000_000_000n } });
  await expect(runFenced()).rejects.toMatchObject({ code: 'LOCK_LOST', reason: 'fenced' });
});
