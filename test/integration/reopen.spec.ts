import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import type { INestApplication } from '@nestjs/common';
import { LockModule, LockService } from 'nestjs-locked';
import type { LockBackend } from 'nestjs-locked/backend';
import { startApp } from '../support/applications/apps.js';
import { type BackendAddress, openBackend } from '../support/backends/backend-address.js';
import { TcpProxy } from '../support/proxies/tcp-proxy.js';
import { startEtcd } from '../support/servers/etcd-server.js';
import { startMariaDb } from '../support/servers/mariadb-server.js';
import { startMongoDb } from '../support/servers/mongodb-server.js';
import { startPostgres } from '../support/servers/postgres-server.js';
import { startRedisServer } from '../support/servers/redis-server.js';
import { startZooKeeperServer } from '../support/servers/zookeeper-server.js';
import { until } from '../support/time/until.js';

/** A server behind a proxy, which counts the connections to it. */
interface Server {
  readonly address: BackendAddress;
  countConnections(): number;
  stop(): Promise<void>;
}

const SERVERS: Readonly<Record<string, () => Promise<Server>>> = {
  Redis: async () => addProxy(await startRedisServer(), (port) => ({ kind: 'redis', port })),
  PostgreSQL: async () => addProxy(await startPostgres(), (port) => ({ kind: 'postgres', port })),
  ZooKeeper: async () =>
    addProxy(await startZooKeeperServer(), (port) => ({ kind: 'zookeeper', ports: [port], sessionTimeoutMs: 30_000 })),
  MariaDB: async () => addProxy(await startMariaDb(), (port) => ({ kind: 'mysql', port })),
  MongoDB: async () => addProxy(await startMongoDb(), (port) => ({ kind: 'mongodb', ports: [port] })),
  etcd: async () => addProxy(await startEtcd(), (port) => ({ kind: 'etcd', ports: [port] })),
};

describe.each(Object.entries(SERVERS))('one forRoot({ backend }) on %s', (_name, startServer) => {
  let server: Server;
  beforeAll(async () => void (server = await startServer()));
  afterAll(() => server.stop());

  const createBackend = (): Promise<LockBackend> => openBackend(server.address, 30_000);
  const waitForNoConnections = (): Promise<unknown> =>
    until('all connections are closed', () => server.countConnections() === 0);

  it('serves three applications in a row, and each leaves no connection', async () => {
    const imports = [LockModule.forRoot({ backend: await createBackend() })];
    const tokens: bigint[] = [];
    for (let count = 0; count < 3; count += 1) {
      const app = await startApp({ imports });
      tokens.push(await app.get(LockService).run('a', (lock) => lock.fencingToken));
      await app.close();
      await waitForNoConnections();
    }
    expect(tokens).toEqual([...new Set(tokens)].toSorted((a, b) => Number(a - b)));
  });

  it('serves an application that starts before the previous one is closed', async () => {
    const imports = [LockModule.forRoot({ backend: await createBackend() })];
    const previous = await startApp({ imports });
    await expectLocksToWork(previous);
    const [, next] = await Promise.all([previous.close(), startApp({ imports })]);
    await expectLocksToWork(next);
    await next.close();
    await waitForNoConnections();
  });

  it('keeps the new connections if it is reopened while it is closing', async () => {
    const backend = await createBackend();
    await backend.inspect('a');
    const closing = backend.close?.();
    backend.reopen?.();
    await closing;
    const app = await startApp({ imports: [LockModule.forRoot({ backend })] });
    await expectLocksToWork(app);
    await app.close();
    await waitForNoConnections();
  });
});

async function expectLocksToWork(app: INestApplication): Promise<void> {
  const locks = app.get(LockService);
  expect((await locks.run('a', () => locks.inspect('a'))).holders).toHaveLength(1);
}

async function addProxy(
  server: { readonly port: number; stop(): Promise<void> },
  getAddress: (port: number) => BackendAddress,
): Promise<Server> {
  const proxy = await TcpProxy.start(server.port);
  return {
    address: getAddress(proxy.port),
    countConnections: () => proxy.connections,
    stop: async () => {
      proxy.close();
      await server.stop();
    },
  };
}
