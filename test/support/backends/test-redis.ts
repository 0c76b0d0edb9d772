import { test } from '@jest/globals';
import { type Redis } from 'ioredis';
import { LockManager, type LockManagerOptions } from '../../../lib/core/index.js';
import { RedisBackend, type RedisBackendOptions, type RedisConnectionOptions } from '../../../lib/entries/redis.js';
import { type Clock, systemClock } from '../../../lib/utils/clock.js';
import { startRedisProxy } from '../proxies/redis-proxy.js';
import { TcpProxy } from '../proxies/tcp-proxy.js';
import { findFreePort } from '../servers/free-port.js';
import {
  type RedisConfig,
  type RedisServer,
  type RedisServerOptions,
  startRedisServer,
} from '../servers/redis-server.js';
import { COMMAND_TIMEOUT_MS } from '../time/fake-timeouts.js';
import { until } from '../time/until.js';
import { VirtualTime } from '../time/virtual-time.js';
import { CommandRecorder } from './command-recorder.js';

interface ManagerOptions extends Partial<Omit<LockManagerOptions, 'backend'>> {
  /** How to connect: as for `RedisBackend`, or a port on this machine. Default: the server of the test. */
  readonly via?: RedisConnectionOptions | { readonly port: number };
  readonly commandTimeoutMs?: number;
  readonly minReplicas?: number;
  /** Whether the manager runs on the `time` of the test instead of the real clock. */
  readonly virtual?: boolean;
  /**
   * The clock of the backend, with which a test can let `commandTimeoutMs` expire. Requests are still sent at the end
   * of each real turn of the event loop. Default: the real clock.
   */
  readonly backendClock?: Clock;
}

/** A privileged port on which nothing listens. A free port could be taken by the server of another test. */
export const CLOSED_PORT = 1;

/** Registers a test that has a server of its own, and so runs beside the other tests of its file. */
export function it(name: string, run: (redis: TestRedis) => Promise<void>): void {
  test.concurrent(name, async () => {
    const redis = new TestRedis(await startRedisServer());
    await run(redis).finally(() => redis.closeAll().finally(() => redis.server.stop()));
  });
}

/** A server, and all that a test opens on it. Each client has connections of its own, as a separate process has. */
export class TestRedis {
  readonly admin: Redis;
  readonly time = new VirtualTime();
  /** Called when the test has ended, the latest first. */
  readonly cleanups: (() => unknown)[] = [];

  constructor(readonly server: RedisServer) {
    this.admin = server.admin;
  }

  /** Returns a manager whose lease and timeouts are by default too long to expire on a busy machine. */
  manager({
    via = this.server,
    commandTimeoutMs,
    minReplicas,
    virtual = false,
    backendClock = systemClock,
    ...options
  }: ManagerOptions = {}): LockManager {
    const connection: RedisConnectionOptions = 'port' in via ? { url: `redis://127.0.0.1:${via.port}` } : via;
    const backend = this.backend({ ...connection, commandTimeoutMs, minReplicas }, withRealTurns(backendClock));
    if (virtual) this.time.observe(backend);
    const defaults = { drainMs: 500, leaseMs: 60_000, waitMs: 120_000 };
    const manager = new LockManager({ ...defaults, ...options, backend }, virtual ? { clock: this.time.clock } : {});
    this.cleanups.push(() => (virtual ? this.time.advanceUntil(manager.close()) : manager.close()));
    return manager;
  }

  backend(options: RedisBackendOptions = { url: this.server.url }, clock: Clock = systemClock): RedisBackend {
    const { commandTimeoutMs = COMMAND_TIMEOUT_MS } = options;
    const backend = new RedisBackend({ onWarning: () => undefined, ...options, commandTimeoutMs }, { clock });
    this.cleanups.push(() => backend.close());
    return backend;
  }

  async proxy(): Promise<TcpProxy> {
    const proxy = await startRedisProxy(this.server);
    this.cleanups.push(() => proxy.close());
    return proxy;
  }

  async watch(): Promise<CommandRecorder> {
    const watch = await CommandRecorder.start(this.server);
    this.cleanups.push(() => watch.stop());
    return watch;
  }

  /** Starts another server. */
  async startOtherServer(config: NonNullable<RedisServerOptions['config']>): Promise<RedisServer> {
    const server = await startRedisServer({ config });
    this.cleanups.push(() => server.stop());
    return server;
  }

  async closeAll(): Promise<void> {
    for (const stop of this.cleanups.splice(0).toReversed()) await stop();
  }
}

function withRealTurns(clock: Clock): Clock {
  return {
    now: () => clock.now(),
    wall: () => clock.wall(),
    setTimeout: (callback, delayMs) => clock.setTimeout(callback, delayMs),
    setImmediate: (callback) => systemClock.setImmediate(callback),
  };
}

/** Waits until so many claims wait for the key. */
export async function untilWaiting(locks: LockManager, count = 1, key = 'a'): Promise<void> {
  await until(`${count} claims wait`, async () => (await locks.inspect(key)).waiters.length === count);
}

/** Starts a node of a Cluster. The default port of its bus, its port plus 10000, may exceed 65535. */
export async function startClusterNode(redis: TestRedis, config: RedisConfig = {}): Promise<RedisServer> {
  const own = { 'cluster-enabled': 'yes', 'cluster-announce-ip': '127.0.0.1', ...config };
  return redis.startOtherServer(async () => ({ ...own, 'cluster-port': await findFreePort() }));
}

/** Starts a Cluster of one node. */
export async function startSingleNodeCluster(redis: TestRedis): Promise<RedisServer> {
  const node = await startClusterNode(redis);
  await node.admin.call('CLUSTER', 'ADDSLOTSRANGE', '0', '16383');
  await untilClusterIsUp(node);
  return node;
}

export async function untilClusterIsUp({ admin }: RedisServer): Promise<void> {
  await until('all slots have a node', async () => String(await admin.cluster('INFO')).includes('cluster_state:ok'));
}

/** Starts a standby of the test's server. Returns it with the proxy through which it gets the writes. */
export async function startStandby(redis: TestRedis): Promise<{ standby: RedisServer; link: TcpProxy }> {
  await redis.admin.config('SET', 'repl-diskless-sync', 'no');
  const link = await TcpProxy.start(redis.server.port);
  redis.cleanups.push(() => link.close());
  const standby = await redis.startOtherServer({ replicaof: `127.0.0.1 ${link.port}` });
  await redis.admin.set('ready', '');
  await until('the standby confirms writes', async () => (await redis.admin.wait(1, 100)) === 1);
  return { standby, link };
}
