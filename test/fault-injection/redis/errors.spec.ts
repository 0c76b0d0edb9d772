import { once } from 'node:events';
import { mkdirSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { inspect } from 'node:util';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { Cluster, Redis } from 'ioredis';
import { createClientPool } from 'redis';
import { classifyError } from '../../../lib/backends/redis/redis.errors.js';
import { RedisBackend, type RedisBackendOptions } from '../../../lib/entries/redis.js';
import { LockBackendError, LockConfigError, LockManager } from '../../../lib/index.js';
import {
  startClusterNode,
  it,
  startSingleNodeCluster,
  type TestRedis,
  untilClusterIsUp,
} from '../../support/backends/test-redis.js';
import { findFreePort } from '../../support/servers/free-port.js';
import { type RedisConfig, type RedisServer } from '../../support/servers/redis-server.js';
import { until } from '../../support/time/until.js';

const PASSWORD = 'hush-hush-4711';
const DEBUGGABLE = { 'enable-debug-command': 'yes' };

/** Everything that a user can read: errors, events, warnings and the console. */
const seen: unknown[] = [];
/** Must not occur in `seen`. */
const secrets = new Set<string>([PASSWORD]);

beforeAll(() => {
  for (const method of ['log', 'info', 'warn', 'error', 'debug'] as const) {
    jest.spyOn(console, method).mockImplementation((...words: unknown[]) => void seen.push(words));
  }
});
// Checks the output of all tests together, because a single test without output would check nothing.
afterAll(() => {
  jest.restoreAllMocks();
  const output = inspect(seen.splice(0), {
    depth: Infinity,
    showHidden: true,
    maxArrayLength: null,
    maxStringLength: null,
  });
  expect(output).toContain('LockBackendError');
  for (const secret of secrets) expect(output.includes(secret)).toBe(false);
});

function managerOf(redis: TestRedis, connection: RedisBackendOptions = { url: redis.server.url }): LockManager {
  const backend = redis.backend({ ...connection, onWarning: (text) => void seen.push(text) });
  const claim = backend.claim.bind(backend);
  jest.spyOn(backend, 'claim').mockImplementation((request) => {
    secrets.add(request.id);
    return claim(request);
  });
  const manager = new LockManager({ backend, leaseMs: 10_000, drainMs: 100 });
  manager.subscribe((event) => void seen.push(event));
  redis.cleanups.push(() => manager.close());
  return manager;
}

/** Returns the error of an acquisition that must fail, the messages of its causes, and the time until it failed. */
async function failure(
  manager: LockManager,
  waitMs: number,
): Promise<{ error: Error; cause: string; afterMs: number }> {
  const startedAt = performance.now();
  const error = await manager.acquire('wanted', { waitMs }).then(
    () => new Error('the lock was acquired'),
    (reason: Error) => reason,
  );
  seen.push(error);
  const causes: string[] = [];
  for (let cause = error.cause; cause instanceof Error; cause = cause.cause) causes.push(cause.message);
  return { error, cause: causes.join('; '), afterMs: performance.now() - startedAt };
}

interface Trouble {
  readonly name: string;
  readonly pattern: RegExp;
  readonly begins: (server: RedisServer) => unknown;
  readonly ends: (server: RedisServer) => unknown;
}

const TEMPORARY: readonly Trouble[] = [
  {
    name: 'READONLY: the primary was demoted',
    pattern: /READONLY/,
    begins: async ({ admin }) => admin.replicaof('127.0.0.1', await findFreePort()),
    ends: ({ admin }) => admin.replicaof('NO', 'ONE'),
  },
  {
    name: 'MASTERDOWN: a replica without its primary',
    pattern: /MASTERDOWN|READONLY/,
    begins: async ({ admin }) => {
      await admin.config('SET', 'replica-serve-stale-data', 'no');
      await admin.replicaof('127.0.0.1', await findFreePort());
    },
    ends: ({ admin }) => admin.replicaof('NO', 'ONE'),
  },
  {
    name: 'NOREPLICAS',
    pattern: /NOREPLICAS/,
    begins: ({ admin }) => admin.config('SET', 'min-replicas-to-write', '1'),
    ends: ({ admin }) => admin.config('SET', 'min-replicas-to-write', '0'),
  },
  {
    name: 'MISCONF: the server cannot save',
    pattern: /MISCONF/,
    begins: async ({ admin, folder }) => {
      mkdirSync(join(folder, 'dump.rdb'));
      await admin.config('SET', 'save', '3600 1000000');
      await until('the server fails to save', async () => {
        await admin.bgsave().catch(() => undefined);
        return (await admin.info('persistence')).includes('rdb_last_bgsave_status:err');
      });
    },
    ends: ({ admin }) => admin.config('SET', 'stop-writes-on-bgsave-error', 'no'),
  },
  {
    name: 'LOADING',
    pattern: /LOADING|no connection|no response/,
    begins: async ({ admin }) => {
      await admin.eval(`for i = 1, 1000 do redis.call('SET', 'x' .. i, string.rep('x', 100)) end`, 0);
      // Loading takes 8 ms for each key, and the server reads requests every 1024 bytes.
      await admin.config('SET', 'key-load-delay', '8000');
      await admin.config('SET', 'loading-process-events-interval-bytes', '1024');
      // The server answers when it has loaded all keys.
      admin.call('DEBUG', 'RELOAD').catch(() => undefined);
    },
    ends: () => undefined,
  },
  {
    name: 'BUSY: a script that does not end',
    pattern: /BUSY/,
    begins: async ({ admin }) => {
      await admin.config('SET', 'busy-reply-threshold', '50');
      admin.eval('while true do end', 0).catch(() => undefined);
    },
    ends: ({ port }) => killScript(port),
  },
  {
    name: 'CLUSTERDOWN',
    pattern: /CLUSTERDOWN/,
    begins: ({ admin }) => admin.call('CLUSTER', 'DELSLOTSRANGE', '0', '16383'),
    ends: ({ admin }) => admin.call('CLUSTER', 'ADDSLOTSRANGE', '0', '16383'),
  },
  {
    name: 'too many clients',
    pattern: /max number of clients|closed|reset|EPIPE|no connection/i,
    begins: async ({ admin }) => {
      await admin.config('SET', 'maxclients', '1');
      await admin.call('CLIENT', 'KILL', 'TYPE', 'NORMAL');
    },
    ends: ({ admin }) => admin.config('SET', 'maxclients', '1000'),
  },
  {
    name: 'no response',
    pattern: /no response|no connection|ETIMEDOUT/,
    begins: (server) => server.pause(),
    ends: (server) => server.resume(),
  },
  {
    name: 'connection refused',
    pattern: /ECONNREFUSED|closed|ECONNRESET/,
    begins: (server) => server.kill(),
    ends: (server) => server.restart(),
  },
];

describe('the Redis backend, during a temporary error', () => {
  for (const { name, pattern, begins, ends } of TEMPORARY) {
    it(`rejects when waitMs is over, and acquires the lock when the error is over: ${name}`, async (redis) => {
      const server =
        name === 'CLUSTERDOWN' ? await startSingleNodeCluster(redis) : await redis.startOtherServer(DEBUGGABLE);
      const manager = managerOf(redis, { url: server.url });
      await (await manager.acquire('warm-up')).release();

      await begins(server);
      const { error, cause } = await failure(manager, 2_500);
      expect(error).toBeInstanceOf(LockBackendError);
      expect(cause).toMatch(pattern);

      const acquiring = manager.acquire('wanted', { waitMs: 60_000 });
      await ends(server);
      await (await acquiring).release();
    });
  }

  it('acquires a lock at the first attempt in spite of NOSCRIPT', async (redis) => {
    const manager = managerOf(redis, { url: redis.server.url, commandTimeoutMs: 30_000 });
    await (await manager.acquire('a')).release();
    for (let flush = 0; flush < 5; flush += 1) {
      await redis.admin.script('FLUSH');
      await (await manager.acquire('a', { waitMs: 0, backendTimeoutMs: 30_000 })).release();
    }
  });
});

describe('the Redis backend, after a permanent error', () => {
  const LOCKED = { requirepass: PASSWORD };
  const user = (...rules: string[]) => ({ user: `locks on >${PASSWORD} resetchannels ${rules.join(' ')}` });
  const LOGIN = `locks:${PASSWORD}@`;
  const refusals: [name: string, config: RedisConfig, userInfo: string, pattern: RegExp][] = [
    ['NOAUTH: no password', LOCKED, '', /login refused.*\(NOAUTH Authentication required\.\)/],
    ['WRONGPASS: the wrong password', LOCKED, `:${PASSWORD}x@`, /login refused.*WRONGPASS/],
    ['WRONGPASS: no such user', LOCKED, `somebody:${PASSWORD}@`, /login refused.*WRONGPASS/],
    ['NOPERM: no scripts', user('+@all', '-eval', '-evalsha', '&*', '~*'), LOGIN, /permission denied.*NOPERM/],
    ['NOPERM: a command in a script', user('+@all', '-set', '&*', '~*'), LOGIN, /permission denied/],
    ['NOPERM: other keys', user('+@all', '&*', '~other:*'), LOGIN, /permission denied/],
    ['NOPERM: other channels', user('+@all', '&other:*', '~*'), LOGIN, /permission denied/],
    ['unknown command: renamed', { 'rename-command': 'EVAL ""' }, '', /forbids a command.*unknown command/],
  ];
  for (const [name, config, userInfo, pattern] of refusals) {
    it(`rejects with LockConfigError for ${name}`, async (redis) => {
      const server = await redis.startOtherServer(config);
      const manager = managerOf(redis, { url: `redis://${userInfo}127.0.0.1:${server.port}` });
      const { error, afterMs } = await failure(manager, 60_000);
      expect(error).toBeInstanceOf(LockConfigError);
      expect(error.message).toMatch(pattern);
      expect(afterMs).toBeLessThan(30_000);
    });
  }

  it('warns of missing channels before the first lock', async (redis) => {
    const server = await redis.startOtherServer(user('+@all', '~*'));
    const manager = managerOf(redis, { url: `redis://locks:${PASSWORD}@127.0.0.1:${server.port}` });
    await until('the backend has connected', () => manager.inspect('a'));
    const warning = /every lock that may wait fails.*permission denied.*NOPERM/;
    await until('the backend warns', () => manager.backend.warnings?.some((text) => warning.test(text)) === true);
  });

  it('rejects with LockConfigError for WRONGPASS from all nodes of a Cluster', async (redis) => {
    const server = await startClusterNode(redis, LOCKED);
    const client = new Cluster([{ host: '127.0.0.1', port: server.port }], {
      redisOptions: { password: `${PASSWORD}x` },
    });
    client.on('error', () => undefined);
    redis.cleanups.push(() => client.disconnect());
    const { error } = await failure(managerOf(redis, { client }), 60_000);
    expect(error).toBeInstanceOf(LockConfigError);
  });

  it('rejects with LockConfigError for WRONGTYPE: a key of another application', async (redis) => {
    await redis.admin.set('nestjs-locked:{0}:queue:wanted', 'mine');
    const { error } = await failure(managerOf(redis), 60_000);
    expect(error).toBeInstanceOf(LockConfigError);
    expect(error.message).toMatch(/Set another prefix.*WRONGTYPE/);
  });

  it('rejects with LockConfigError for MOVED if the client does not support a Cluster', async (redis) => {
    const server = await startClusterNode(redis);
    const other = await startSingleNodeCluster(redis);
    await server.admin.call('CLUSTER', 'MEET', '127.0.0.1', other.port, await busPort(other));
    await untilClusterIsUp(server);
    const { error } = await failure(managerOf(redis, { url: server.url }), 60_000);
    expect(error).toBeInstanceOf(LockConfigError);
    expect(error.message).toMatch(/Set client to a Cluster.*MOVED/);
  });

  it('rejects if the server does not support TLS', async (redis) => {
    const { error } = await failure(managerOf(redis, { url: `rediss://127.0.0.1:${redis.server.port}` }), 2_000);
    expect(error.name).toMatch(/LockConfigError|LockBackendError/);
  });
});

describe('invalid options of the Redis backend', () => {
  const NO_CLIENT = { duplicate: undefined };
  test.each<[string, unknown]>([
    ['no options', undefined],
    ['no connection', {}],
    ['two connections', { url: 'redis://a', options: {} }],
    ['an undefined url', { url: undefined }],
    ['an empty url', { url: '' }],
    ['TLS for a Unix socket', { url: '/run/redis.sock?tls=true' }],
    ['a question mark in a password', { url: `redis://locks:12?${PASSWORD}@host:6379` }],
    ['another scheme', { url: `http://:${PASSWORD}@host` }],
    ['a slash in a password', { url: `redis://locks:${PASSWORD}/x@host:6379` }],
    ['a slash in a password that begins like a port', { url: `redis://locks:12/${PASSWORD}@host:6379` }],
    ['a hash in a password', { url: `redis://locks:12#${PASSWORD}@host:6379` }],
    ['a stray percent sign', { url: `redis://:${PASSWORD}%@host:6379` }],
    ['a database name instead of a number', { url: `redis://:${PASSWORD}@host:6379/locks` }],
    ['options that are null', { options: null }],
    ['a client of another package', { client: NO_CLIENT }],
    ['a pool of node-redis', { client: createClientPool() }],
    ['a prefix with braces', { url: 'redis://a', prefix: '{a}' }],
    ['an unknown option', { url: 'redis://a', prefx: 'a' }],
    ['a command timeout of 0', { url: 'redis://a', commandTimeoutMs: 0 }],
  ])('cause a LockConfigError: %s', (_name, options) => {
    const build = (): unknown => new RedisBackend(options as RedisBackendOptions);
    expect(build).toThrow(LockConfigError);
    try {
      build();
    } catch (error) {
      seen.push(error);
    }
  });
});

describe('the classification of a failed command', () => {
  const nameOf = (message: string, cluster = false): string =>
    classifyError(Object.assign(new Error(message), { command: { args: [PASSWORD] } }), cluster).name;

  test('recognizes the messages of other servers', () => {
    const inOldScript = (error: string): string => `ERR Error running script (call to f_0a): @user_script:1: ${error}`;
    expect(nameOf(inOldScript('-READONLY You can’t write against a read only replica.'))).toBe('Error');
    expect(nameOf(inOldScript('-OOM command not allowed when used memory > maxmemory'))).toBe('LockBackendError');
    expect(nameOf('ERR The user executing the script can’t run this command or subcommand')).toBe('LockConfigError');
    expect(nameOf('NOPERM User locks has no permissions to run the ’evalsha’ command')).toBe('LockConfigError');
    expect(nameOf('DENIED Redis is running in protected mode because')).toBe('LockConfigError');
    expect(nameOf('self-signed certificate in certificate chain')).toBe('LockConfigError');
    expect(nameOf('unable to verify the first certificate')).toBe('LockConfigError');
    expect(nameOf("Hostname/IP does not match certificate's altnames")).toBe('LockConfigError');
  });

  test('keeps the reason if all addresses of a host refuse the connection', async () => {
    const addresses = ['127.0.0.1', '127.0.0.2'].map((address) => ({ address, family: 4 }));
    const socket = connect({
      host: 'redis',
      port: 1,
      autoSelectFamily: true,
      lookup: (_, __, done) => done(null, addresses),
    });
    const [error] = (await once(socket, 'error')) as [Error];
    expect(error.message).toBe('');
    for (const each of [error, { lastNodeError: error }])
      expect(classifyError(each, false).message).toBe('connect ECONNREFUSED 127.0.0.1:1');
  });

  test('names no option of ioredis', () => {
    const error = new Error('All sentinels are unreachable and retry is disabled. Last error: connect ETIMEDOUT');
    expect(classifyError(error, false).message).toBe('no sentinel can be reached. Last error: connect ETIMEDOUT');
  });

  test('treats a redirection as final only without a Cluster client', () => {
    expect(nameOf('MOVED 866 127.0.0.1:7000')).toBe('LockConfigError');
    expect(nameOf('ASK 866 127.0.0.1:7000')).toBe('LockConfigError');
    expect(nameOf('MOVED 866 127.0.0.1:7000', true)).toBe('Error');
    expect(nameOf('Too many Cluster redirections. Last error: Error: MOVED 866 127.0.0.1:7000', true)).toBe('Error');
  });
});

async function busPort({ admin }: RedisServer): Promise<number> {
  const [, bus] = /@(\d+)/.exec(String(await admin.call('CLUSTER', 'NODES'))) ?? [];
  return Number(bus);
}

/** Kills the running script over a new connection, because the admin's connection is blocked by the script. */
async function killScript(port: number): Promise<void> {
  const server = new Redis(port, { enableReadyCheck: false, disconnectTimeout: 10 });
  try {
    await server.script('KILL');
  } finally {
    server.disconnect();
  }
}
