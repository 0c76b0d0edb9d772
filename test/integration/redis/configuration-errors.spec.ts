import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { afterAll, beforeAll, describe, expect, jest } from '@jest/globals';
import { type Redis } from 'ioredis';
import { Redis as Redis5 } from 'ioredis5';
import { createClient } from 'redis';
import { type RedisConnectionOptions } from '../../../lib/entries/redis.js';
import { LockConfigError } from '../../../lib/index.js';
import { it, startSingleNodeCluster, type TestRedis, untilWaiting } from '../../support/backends/test-redis.js';
import { until } from '../../support/time/until.js';

const CLIENTS: Record<string, (url: string) => RedisConnectionOptions> = {
  ioredis: (url) => ({ url }),
  'node-redis': (url) => ({ client: createClient({ url }) }),
};

// ioredis warns on the console if a user lacks the permission for INFO. The ACL in the documentation grants it. The
// tests of this file run concurrently, so they share one spy.
const consoleWarnings: unknown[] = [];
beforeAll(() => void jest.spyOn(console, 'warn').mockImplementation((text) => void consoleWarnings.push(text)));
afterAll(() => {
  jest.restoreAllMocks();
  for (const text of consoleWarnings) expect(text).toMatch(/^Skipping the ready check because INFO command fails/);
});

describe.each(Object.entries(CLIENTS))('the Redis backend with %s', (_name, connectTo) => {
  it('names each missing permission in a warning when it connects', async (redis) => {
    for (const [rule, missing] of [
      ['-@dangerous', '+info'],
      ['-@sortedset', '+zadd +zcard +zrange +zrangebyscore +zrank +zscore +zrem'],
      ...['time', 'publish', 'pubsub', 'rename', 'mget', 'getset', 'pexpire', 'del'].map((name) => [
        `-${name}`,
        `+${name}`,
      ]),
    ]) {
      await redis.admin.call('ACL', 'SETUSER', 'app', 'reset', 'on', '>secret', '~*', '&*', '+@all', rule!);
      const locks = redis.manager({ via: connectTo(`redis://app:secret@127.0.0.1:${redis.server.port}`) });
      await Promise.allSettled([locks.inspect('a')]);
      await until('the backend warns', () => locks.backend.warnings?.some((text) => text.includes(missing!)));
      await locks.close();
    }
  });

  it('passes a lock on to a waiting process without the permission for INFO', async (redis) => {
    await redis.admin.call('ACL', 'SETUSER', 'app', 'on', '>secret', '~*', '&*', '+@all', '-@dangerous');
    const url = `redis://app:secret@127.0.0.1:${redis.server.port}`;
    const [first, second] = [redis.manager({ via: connectTo(url) }), redis.manager({ via: connectTo(url) })];
    const lock = await first.acquire('a');
    const waiting = second.run('a', ({ fencingToken }) => fencingToken);
    await Promise.race([waiting, untilWaiting(first)]);
    expect(await lock.release()).toBe(true);
    expect(await waiting).toBeGreaterThan(lock.fencingToken);
  });

  it('names a renamed command that only a waiting claim needs, when it connects', async (redis) => {
    const { url } = await redis.startOtherServer({ 'rename-command': 'PUBSUB ""' });
    const locks = redis.manager({ via: connectTo(url) });
    await locks.inspect('a');
    await until('the backend warns', () => locks.backend.warnings?.some((text) => text.includes('cannot call PUBSUB')));
  });

  for (const [behavior, refuse] of Object.entries<(client: Socket) => void>({
    'replies with an error': (client) => client.write('-ERR unsupported command\r\n'.repeat(2)),
    'closes the connection': (client) => client.end(),
  })) {
    it(`reports a proxy that ${behavior} when it receives SUBSCRIBE`, async (redis) => {
      const url = await listen(redis, (client) => {
        const server = connect(redis.server.port, '127.0.0.1').on('error', () => undefined);
        server.pipe(client);
        client.on('data', (data) => (/\nsubscribe\r/i.test(String(data)) ? refuse(client) : server.write(data)));
        client.on('close', () => server.destroy());
      });
      await expectConfigError(redis.manager({ via: connectTo(url) }).acquire('a'), 'proxy that supports Pub/Sub');
    });
  }

  it('reports a server that refuses undeclared keys in scripts, when it connects and in a call', async (redis) => {
    // The user may access only the keys that the scripts declare, and the proxy words each denial as Dragonfly does.
    const keys = ['queue:*', 'check', '[^ecq]*'].map((name) => `~*}:${name}`);
    await redis.admin.call('ACL', 'SETUSER', 'app', 'on', '>secret', '&*', '+@all', ...keys);
    const url = await listen(redis, (client) => {
      const server = connect(redis.server.port, '127.0.0.1').on('error', () => undefined);
      client.pipe(server);
      server.on('data', (data) => client.write(replaceDenials(data.toString('latin1')), 'latin1'));
      client.on('close', () => server.destroy());
    });
    const locks = redis.manager({ via: connectTo(url.replace('//', '//app:secret@')) });
    const remedy = '--default_lua_flags=allow-undeclared-keys';
    await expectConfigError(locks.backend.verify!(), remedy);
    expect(locks.backend.warnings).toContainEqual(expect.stringContaining(remedy));
    const target = { key: 'a', owner: 'alice' };
    await locks.reserve(target.key, { owner: target.owner, ttlMs: 600_000, timeoutMs: 600_000 });
    await expectConfigError(
      locks.runWithReservation(target, { backendTimeoutMs: 600_000 }, () => undefined),
      remedy,
    );
  });

  it('reports a server that is not Redis', async (redis) => {
    const url = await listen(redis, (client) => client.once('data', () => client.end('HTTP/1.1 400 Bad\r\n\r\n')));
    await expectConfigError(redis.manager({ via: connectTo(url) }).acquire('a'), 'the server is not Redis');
  });

  it('reports that it was closed', async (redis) => {
    const locks = redis.manager({ via: connectTo(redis.server.url) });
    await locks.backend.close?.();
    await expectConfigError(locks.acquire('a'), 'Create a new backend');
  });
});

describe.each<[string, (url: string) => RedisConnectionOptions]>([
  ...Object.entries(CLIENTS),
  [
    // This client is ready before the server has answered SELECT.
    'ioredis 5 without a ready check',
    (url) => ({
      client: new Redis5(url, { lazyConnect: true, enableReadyCheck: false, disableClientInfo: true }) as never,
    }),
  ],
])('a database number that the server refuses, with %s', (_name, connectTo) => {
  it('is a configuration error, and no script runs in database 0', async (redis) => {
    const server = await redis.startOtherServer({ databases: '1' });
    const locks = redis.manager({ via: connectTo(`${server.url}/1`) });
    await expectConfigError(locks.acquire('a', { waitMs: 0 }), 'refuses the number of the database');
    expect(await server.admin.info('commandstats')).not.toContain('cmdstat_eval');
  });

  it('is a configuration error on a node of a Cluster', async (redis) => {
    const { url } = await startSingleNodeCluster(redis);
    await expectConfigError(redis.manager({ via: connectTo(`${url}/1`) }).acquire('a'), 'number of the database');
  });
});

describe('the Redis backend with a mock of ioredis', () => {
  const createStub = (): object => ({
    options: {},
    defineCommand: jest.fn(),
    connect: jest.fn(),
    duplicate: createStub,
  });
  const automock = { defineCommand: jest.fn(), duplicate: jest.fn() };
  for (const [name, mock] of Object.entries({ 'an in-memory client': createStub(), 'an automock': automock })) {
    it(`points to the backends for tests: ${name}`, async (redis) => {
      const locks = redis.manager({ via: { client: mock as Redis } });
      await expectConfigError(locks.acquire('a'), 'use TestingBackend');
    });
  }
});

async function expectConfigError(acquiring: Promise<unknown>, text: string): Promise<void> {
  await expect(acquiring).rejects.toThrow(text);
  await expect(acquiring).rejects.toBeInstanceOf(LockConfigError);
}

/** Replaces the denials of an ACL in the replies of scripts with the error of Dragonfly for an undeclared key. */
function replaceDenials(replies: string): string {
  const error = 'ERR script tried accessing undeclared key, key: nestjs-locked:{0}:evicted:id';
  return replies.replace(/\$\d+\r\n.*(ACL failure|The user executing).*\r\n/g, `$$${error.length}\r\n${error}\r\n`);
}

/** Starts a TCP server, and returns its URL. */
async function listen(redis: TestRedis, onConnection: (client: Socket) => void): Promise<string> {
  const server = createServer((client) => onConnection(client.on('error', () => undefined)));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  redis.cleanups.push(() => server.close());
  return `redis://127.0.0.1:${(server.address() as AddressInfo).port}`;
}
