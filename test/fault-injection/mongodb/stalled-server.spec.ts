import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { LockManager } from '../../../lib/core/index.js';
import { MongoBackend } from '../../../lib/entries/mongodb.js';
import { afterTest, closeAfterTest, stallConnections, startProxy } from '../../support/backends/store-setup.js';
import { type TcpProxy } from '../../support/proxies/tcp-proxy.js';
import { getMongoDbUrl, type MongoDbServer, startMongoDb } from '../../support/servers/mongodb-server.js';
import { until } from '../../support/time/until.js';

const MAX_COMMANDS = 10;
/** The pool of the driver, and the two connections with which it monitors a server. */
const MAX_CONNECTIONS = 14;

let server: MongoDbServer;
beforeAll(async () => {
  server = await startMongoDb();
});
afterAll(() => server.stop());

/** Opens a backend that has already used several connections. */
async function openBackend(): Promise<{ backend: MongoBackend; proxy: TcpProxy }> {
  const proxy = await startProxy(server.port);
  const url = `${getMongoDbUrl(proxy.port)}&appName=locks`;
  const backend = closeAfterTest(new MongoBackend({ url, commandTimeoutMs: 500 }));
  await expectRecovery(backend);
  return { backend, proxy };
}

function readKeys(backend: MongoBackend, count: number): Promise<unknown>[] {
  return Array.from({ length: count }, (_, index) => backend.inspect(`key:${index}`));
}

async function expectRecovery(backend: MongoBackend): Promise<void> {
  await until('the backend works', () => Promise.all(readKeys(backend, MAX_COMMANDS)));
}

/** Counts the commands of the backend that the server is running, apart from those that monitor it. */
async function countCommands(): Promise<number> {
  const match = { appName: 'locks', active: true, 'command.maxAwaitTimeMS': { $exists: false }, ns: /^test\./ };
  return (await server.admin.aggregate([{ $currentOp: {} }, { $match: match }]).toArray()).length;
}

describe('a MongoDB server that takes no writes', () => {
  it('gets a bounded number of commands and connections, and ends the commands that have timed out', async () => {
    const { backend, proxy } = await openBackend();
    await server.admin.command({ fsync: 1, lock: true });
    let mostCommands = 0;
    try {
      // Each round has three times as many calls as may run at once, so the stall lasts for twelve timeouts.
      for (let round = 0; round < 4; round += 1) {
        let results: PromiseSettledResult<unknown>[] | undefined;
        void Promise.allSettled(readKeys(backend, 3 * MAX_COMMANDS)).then((settled) => (results = settled));
        const settled = await until('the calls have failed', async () => {
          mostCommands = Math.max(mostCommands, await countCommands());
          return results;
        });
        expect(settled.filter(({ status }) => status === 'fulfilled')).toEqual([]);
        await until('the connections are few', () => proxy.connections <= MAX_CONNECTIONS);
      }
      await until('the server has ended the commands', async () => (await countCommands()) === 0);
    } finally {
      await server.admin.command({ fsyncUnlock: 1 });
    }
    expect(mostCommands).toBeGreaterThan(0);
    // A busy server may end a command only after the next one has arrived.
    expect(mostCommands).toBeLessThanOrEqual(3 * MAX_COMMANDS);
    await expectRecovery(backend);
  });
});

describe('connections to MongoDB that have died in silence', () => {
  it('are replaced', async () => {
    const { backend, proxy } = await openBackend();
    stallConnections(proxy);
    await expectRecovery(backend);
  });

  it('do not keep a manager or its backend from closing', async () => {
    const { backend, proxy } = await openBackend();
    const locks = new LockManager({ backend, drainMs: 0 });
    await until('the lock is acquired', () => locks.acquire('held'));
    // A manager that fails this test can close once its connections are gone.
    afterTest(() => proxy.close());
    for (const direction of [proxy.toServer, proxy.toClient]) direction.blackHole();
    await until('the manager has closed', () => locks.close().then(() => true), 25_000);
    // A manager stops waiting for its backend after a while, so it would hide a backend that never closes.
    await until('the backend has closed', () => backend.close().then(() => true), 25_000);
  });
});
