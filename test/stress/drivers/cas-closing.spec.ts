import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { CasBackend } from '../../../lib/entries/backend.js';
import { MemoryStore } from '../../support/backends/memory.store.js';
import { LockBackendError, LockManager } from '../../../lib/core/index.js';
import { type Clock, systemClock } from '../../../lib/utils/clock.js';
import { type BackendAddress, openBackend } from '../../support/backends/backend-address.js';
import { TcpProxy } from '../../support/proxies/tcp-proxy.js';
import { type EtcdServer, startEtcd } from '../../support/servers/etcd-server.js';
import { findFreePort } from '../../support/servers/free-port.js';
import { type MariaDbServer, startMariaDb } from '../../support/servers/mariadb-server.js';
import { type MongoDbServer, startMongoDb } from '../../support/servers/mongodb-server.js';
import { type PostgresServer, startPostgres } from '../../support/servers/postgres-server.js';
import { until } from '../../support/time/until.js';
import type { Arguments, Report } from './cas-closing.process.js';

it('a manager that closes in the minHoldMs of a key frees it when that is over, and not when the lease is', async () => {
  const store = new MemoryStore();
  const open = (leaseMs: number): LockManager => new LockManager({ backend: new CasBackend({ store }), leaseMs });
  const [closing, other] = [open(60_000), open(10_000)];
  const startedAt = performance.now();
  await closing.run('job', { minHoldMs: 1_000 }, () => undefined);
  const next = other.acquire('job', { waitMs: 30_000 });
  await closing.close();
  await (await next).release();
  expect(performance.now() - startedAt).toBeGreaterThan(950);
  await other.close();
});

describe.each([
  {
    name: 'PostgreSQL',
    start: startPostgres,
    addressOf: (port: number): BackendAddress => ({ kind: 'postgres', port }),
  },
  { name: 'MariaDB', start: startMariaDb, addressOf: (port: number): BackendAddress => ({ kind: 'mysql', port }) },
  { name: 'etcd', start: startEtcd, addressOf: (port: number): BackendAddress => ({ kind: 'etcd', ports: [port] }) },
  {
    name: 'MongoDB',
    start: startMongoDb,
    addressOf: (port: number): BackendAddress => ({ kind: 'mongodb', ports: [port] }),
  },
])('on $name', ({ start, addressOf }) => {
  let server: PostgresServer | MariaDbServer | EtcdServer | MongoDbServer;
  beforeAll(async () => {
    server = await start();
  });
  afterAll(() => server.stop());

  it('a manager closes at once if its requests were never sent, because no server listens', async () => {
    let areTimersStopped = false;
    const clock: Clock = {
      now: () => systemClock.now(),
      wall: () => systemClock.wall(),
      setTimeout: (callback, delayMs) => systemClock.setTimeout(() => areTimersStopped || callback(), delayMs),
      setImmediate: (callback) => systemClock.setImmediate(callback),
    };
    const locks = new LockManager({ backend: await openBackend(addressOf(await findFreePort()), 30_000) }, { clock });
    await expect(locks.acquire('a', { waitMs: 0 })).rejects.toThrow(/ECONNREFUSED/);
    // A manager that waited for a retry or for a timeout would now never close.
    areTimersStopped = true;
    await expect(locks.close()).resolves.toBeUndefined();
  });

  it('a manager closes without an error while its first request still connects, and no server listens', async () => {
    const locks = new LockManager({ backend: await openBackend(addressOf(await findFreePort())) });
    const asked = expect(locks.inspect('a')).rejects.toBeInstanceOf(LockBackendError);
    // A request that the backend has not passed to its store yet would fail because the backend is closed.
    await new Promise(setImmediate);
    await locks.close();
    await asked;
  });

  it('a process waits for its lock, keeps it, and then ends although its manager is open', async () => {
    const locks = new LockManager({ backend: await openBackend(addressOf(server.port), 30_000) });
    const held = await locks.acquire('key');
    const ended = run({ address: addressOf(server.port), waitMs: 60_000 });
    await until('the process waits for the lock', async () => (await locks.inspect('key')).waiters.length === 1);
    await held.release();
    expect(await ended).toEqual({ code: 0, reports: ['was held'] });
    await locks.close();
  });

  it('a process ends although its manager is open and no server listens', async () => {
    const ended = run({ address: addressOf(await findFreePort()), waitMs: 0 });
    expect(await ended).toEqual({ code: 0, reports: ['LOCK_BACKEND'] });
  });

  it('a process ends although its connections have died in silence, and the server never closes them', async () => {
    const proxy = await TcpProxy.start(server.port);
    const child = forked('silent-connections', addressOf(proxy.port));
    const ended = once(child, 'exit').then(([code]) => Promise.reject(new Error(`the process ended with ${code}`)));
    await Promise.race([once(child, 'message'), ended]);
    for (const direction of [proxy.toServer, proxy.toClient]) direction.holdUpOpenStreams();
    child.send('cut off');
    const hung = setTimeout(() => child.kill('SIGKILL'), 100_000);
    const [code] = await once(child, 'exit');
    clearTimeout(hung);
    proxy.close();
    expect(code).toBe(0);
  });
});

async function run(options: Arguments): Promise<{ code: number | null; reports: Report[] }> {
  const child = forked('cas-closing', options);
  const reports: Report[] = [];
  child.on('message', (report) => reports.push(report as Report));
  const hung = setTimeout(() => child.kill('SIGKILL'), 100_000);
  const [code] = (await once(child, 'exit')) as [number | null];
  clearTimeout(hung);
  return { code, reports };
}

function forked(program: string, options: object): ChildProcess {
  return fork(join(import.meta.dirname, `${program}.process.ts`), [JSON.stringify(options)], {
    execArgv: ['--import', join(import.meta.dirname, '../../support/processes/typescript.mjs')],
  });
}
