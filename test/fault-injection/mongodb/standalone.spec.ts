import { expect, it } from '@jest/globals';
import { type Document, MongoClient } from 'mongodb';
import { MongoStore } from '../../../lib/backends/mongodb/mongo.store.js';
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

it('a store confirms no write without a majority after its standalone server has become a replica set', async () => {
  const options = { standalone: true };
  const server = await startServer(options);
  const client = closeAfterTest(new MongoClient(server.url, { monitorCommands: true }));
  const store = closeAfterTest(new MongoStore({ client, commandTimeoutMs: TIMEOUT_MS }));
  const version = await getWrittenVersion(store.write(createWrite('key', A, null)));

  options.standalone = false;
  await server.restart();
  const members = [{ _id: 0, host: `127.0.0.1:${server.port}` }];
  await until('the replica set is initiated', () =>
    server.admin.command({ replSetInitiate: { _id: REPLICA_SET_NAME, members } }),
  );
  await server.untilPrimary();
  await until('the client has reconnected', () => client.db().command({ ping: 1 }));

  const writeConcerns: Document[] = [];
  client.on('commandStarted', ({ command }) => writeConcerns.push(command['writeConcern']));
  await expect(store.write(createWrite('key', A, version))).rejects.toThrow('has become a member of a replica set');
  expect(await store.read('key')).toMatchObject({ version: version + 1n });
  expect(writeConcerns.at(-1)).toMatchObject({ w: 'majority', j: true });
});
