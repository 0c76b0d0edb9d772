import { expect, it } from '@jest/globals';
import { type Document, MongoClient } from 'mongodb';
import { MongoStore } from '../../../lib/backends/mongodb/mongo.store.js';
import { LockManager } from '../../../lib/core/index.js';
import { CasBackend } from '../../../lib/entries/backend.js';
import { createWrite } from '../../../lib/testing/conformance/store/store-calls.js';
import { A, afterTest, B, closeAfterTest, getWrittenVersion } from '../../support/backends/store-setup.js';
import {
  type MongoDbOptions,
  type MongoDbServer,
  REPLICA_SET_NAME,
  startMongoDb,
} from '../../support/servers/mongodb-server.js';
import { until } from '../../support/time/until.js';

const TIMEOUT_MS = 60_000;
/** A write that does not wait for the journal is lost in only some crashes. */
const CRASH_COUNT = 8;

async function startServer(options: MongoDbOptions): Promise<MongoDbServer> {
  const server = await startMongoDb(options);
  afterTest(() => server.stop());
  return server;
}

it('a standalone server that crashes keeps the write that the store has just confirmed', async () => {
  const server = await startServer({ standalone: true });
  const store = closeAfterTest(new MongoStore({ url: server.url, commandTimeoutMs: TIMEOUT_MS }));
  let version = await getWrittenVersion(store.write(createWrite('key', A, null)));
  for (let crash = 0; crash < CRASH_COUNT; crash += 1) {
    for (const value of [A, B, A, B])
      version = await getWrittenVersion(store.write(createWrite('key', value, version)));
    await server.restart();
    await server.untilPrimary();
    expect(await until('the store has reconnected', () => store.read('key'))).toMatchObject({ version });
  }
});

it('a lock is kept, and no write is confirmed too early, while its server joins and leaves a replica set', async () => {
  // The server reads this object again at each restart.
  const options = { standalone: true };
  const server = await startServer(options);
  const client = closeAfterTest(new MongoClient(server.url, { monitorCommands: true }));
  const store = closeAfterTest(new MongoStore({ client, commandTimeoutMs: TIMEOUT_MS }));
  const locks = closeAfterTest(new LockManager({ backend: new CasBackend({ store }), leaseMs: 600_000 }));
  const lock = await locks.acquire('order:7');
  const writeConcerns: Document[] = [];
  client.on('commandStarted', ({ command }) => writeConcerns.push(command['writeConcern']));

  async function expectChangeTo(writeConcern: Document): Promise<void> {
    await server.untilPrimary();
    await until('the client has reconnected', () => client.db().command({ ping: 1 }));
    await expect(store.read('key')).rejects.toThrow('has joined or left a replica set');
    expect(await store.read('key')).toBeNull();
    expect(writeConcerns.at(-1)).toMatchObject(writeConcern);
    expect((await locks.inspect('order:7')).holders).toHaveLength(1);
  }

  options.standalone = false;
  await server.restart();
  const members = [{ _id: 0, host: `127.0.0.1:${server.port}` }];
  await until('the replica set is initiated', () =>
    server.admin.command({ replSetInitiate: { _id: REPLICA_SET_NAME, members } }),
  );
  await expectChangeTo({ w: 'majority', j: true });

  options.standalone = true;
  // Without its replica set, a member does not replay its oplog, so it must shut down cleanly.
  await server.kill('SIGTERM');
  await server.restart();
  await expectChangeTo({ w: 1, j: true });
  await lock.release();
  expect((await locks.inspect('order:7')).holders).toEqual([]);
});
