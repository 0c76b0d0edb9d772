import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, it } from '@jest/globals';
import { LockManager } from '../../lib/core/index.js';
import { type Clock, systemClock } from '../../lib/utils/clock.js';
import { type BackendAddress, openBackend } from '../support/backends/backend-address.js';
import { startEtcd } from '../support/servers/etcd-server.js';
import { startMariaDb } from '../support/servers/mariadb-server.js';
import { startMongoDb } from '../support/servers/mongodb-server.js';
import { startMySql } from '../support/servers/mysql-server.js';
import { startPostgres } from '../support/servers/postgres-server.js';
import { startRedisServer } from '../support/servers/redis-server.js';
import { type TestServer } from '../support/servers/test-server.js';
import { startZooKeeperServer } from '../support/servers/zookeeper-server.js';
import { until } from '../support/time/until.js';

/** No server lets a claim expire during a test. */
const LEASE_MS = 300_000;

type Start = () => Promise<TestServer & { readonly port: number }>;

const SERVERS: readonly [name: string, start: Start, getAddress: (port: number) => BackendAddress][] = [
  [
    'Redis',
    // With the default, everysec, Redis answers before it has written its file if the disk is slow.
    () => startRedisServer({ config: { appendonly: 'yes', appendfsync: 'always' } }),
    (port) => ({ kind: 'redis', port }),
  ],
  ['PostgreSQL', () => startPostgres(), (port) => ({ kind: 'postgres', port })],
  ['MariaDB', () => startMariaDb(), (port) => ({ kind: 'mysql', port })],
  ['MySQL', () => startMySql(), (port) => ({ kind: 'mysql', port })],
  ['MongoDB', () => startMongoDb(), (port) => ({ kind: 'mongodb', ports: [port] })],
  ['etcd', () => startEtcd(), (port) => ({ kind: 'etcd', ports: [port] })],
  [
    'ZooKeeper',
    () => startZooKeeperServer({ config: { maxSessionTimeout: 2 * LEASE_MS } }),
    (port) => ({ kind: 'zookeeper', ports: [port], sessionTimeoutMs: 2 * LEASE_MS }),
  ],
];

describe('a server that is killed and restarted', () => {
  it.each(SERVERS)('leaves each key with its running body: %s', async (_, start, getAddress) => {
    const server = await start();
    const managers: LockManager[] = [];
    const open = async (clock = systemClock): Promise<LockManager> => {
      const backend = await openBackend(getAddress(server.port), 5_000);
      managers.push(new LockManager({ backend, leaseMs: LEASE_MS, waitMs: LEASE_MS, drainMs: 0 }, { clock }));
      return managers.at(-1)!;
    };
    try {
      const clock = new JumpingClock();
      const holders = { 'lease lasts': await open(), 'lease ends': await open(clock) };
      const other = await open();
      const journal: Record<string, string[]> = { 'lease lasts': [], 'lease ends': [] };
      let mayEnd = false;
      const signals: Record<string, () => AbortSignal> = {};
      const firstCalls = Object.entries(holders).map(([key, locks]) =>
        locks.run(key, { onLost: 'ignore' }, async (lock) => {
          signals[key] = () => lock.signal;
          journal[key]!.push('first starts');
          await until('the body may end', () => mayEnd, LEASE_MS);
          journal[key]!.push('first ends');
          return lock.fencingToken;
        }),
      );
      await until('both bodies run', () => Object.keys(signals).length === 2);

      await server.kill();
      clock.aheadMs = LEASE_MS;
      expect(signals['lease ends']!().reason).toMatchObject({ reason: 'lease-expired' });
      const secondCalls = Object.keys(holders).map((key) =>
        other.run(key, (lock) => {
          journal[key]!.push('second starts');
          return lock.fencingToken;
        }),
      );
      await server.restart();
      await Promise.all(managers.map((locks, index) => locks.run(`reconnected:${index}`, () => undefined)));
      // A withdrawal would have been retried by now. A slow machine can only make this test less strict.
      await sleep(1_000);
      const third = await open();
      for (const key of Object.keys(holders))
        expect(await third.tryAcquire(key, { backendTimeoutMs: LEASE_MS })).toBeNull();
      expect(signals['lease lasts']!().aborted).toBe(false);
      mayEnd = true;
      const [firstTokens, secondTokens] = await Promise.all([Promise.all(firstCalls), Promise.all(secondCalls)]);

      const inOrder = ['first starts', 'first ends', 'second starts'];
      expect(journal).toEqual({ 'lease lasts': inOrder, 'lease ends': inOrder });
      for (const [index, token] of firstTokens.entries()) expect(secondTokens[index]).toBeGreaterThan(token);
    } finally {
      await Promise.all(managers.map((locks) => locks.close()));
      await server.stop();
    }
  });
});

/** The real clock, which a test can move ahead. A lease then ends in the view of the process, but not on the server. */
class JumpingClock implements Clock {
  aheadMs = 0;
  readonly now = (): number => systemClock.now() + this.aheadMs;
  readonly wall = (): number => systemClock.wall() + this.aheadMs;
  readonly setTimeout: Clock['setTimeout'] = (callback, delayMs) => systemClock.setTimeout(callback, delayMs);
  readonly setImmediate: Clock['setImmediate'] = (callback) => systemClock.setImmediate(callback);
}
