import dns from 'node:dns';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { Cluster } from 'ioredis';
import { createClient, createCluster } from 'redis';
import { type RedisConnectionOptions } from '../../../lib/entries/redis.js';
import { startSingleNodeCluster, TestRedis } from '../../support/backends/test-redis.js';
import { type RedisSentinel, startRedisSentinel } from '../../support/servers/redis-sentinel.js';
import { type RedisServer, startRedisServer } from '../../support/servers/redis-server.js';
import { until } from '../../support/time/until.js';

const COMMAND_TIMEOUT_MS = 300;

let redis: TestRedis;
let node: RedisServer;
let sentinel: RedisSentinel;

beforeAll(async () => {
  redis = new TestRedis(await startRedisServer());
  [node, sentinel] = await Promise.all([startSingleNodeCluster(redis), startRedisSentinel()]);
});
afterEach(() => void jest.restoreAllMocks());
afterAll(async () => {
  await redis.closeAll();
  await Promise.all([redis.server.stop(), sentinel.stop()]);
});

const CONNECTIONS: Record<string, (host: string) => RedisConnectionOptions> = {
  ioredis: (host) => ({ url: `redis://${host}:${redis.server.port}` }),
  'node-redis': (host) => ({ client: createClient({ url: `redis://${host}:${redis.server.port}` }) }),
  'ioredis and Sentinel': (host) => ({
    options: { ...sentinel.options, sentinels: sentinel.options.sentinels.map(({ port }) => ({ host, port })) },
  }),
  'a Cluster of ioredis': (host) => {
    const dnsLookup = (name: string, callback: (error: null, address: string) => void): void => callback(null, name);
    return { client: new Cluster([{ host, port: node.port }], { lazyConnect: true, dnsLookup }) };
  },
  'a Cluster of node-redis': (host) => ({
    client: createCluster({ rootNodes: [{ socket: { host, port: node.port } }] }),
  }),
};

describe.each(Object.entries(CONNECTIONS))('the Redis backend with %s', (_name, connectTo) => {
  it('connects although each name lookup takes longer than commandTimeoutMs', async () => {
    const { lookup } = dns;
    jest.spyOn(dns, 'lookup').mockImplementation((_host: string, ...rest: unknown[]) => {
      setTimeout(() => Reflect.apply(lookup, dns, ['127.0.0.1', ...rest]), 3 * COMMAND_TIMEOUT_MS);
    });
    const locks = redis.manager({ via: connectTo('slow.test'), commandTimeoutMs: COMMAND_TIMEOUT_MS, waitMs: 30_000 });
    expect(await locks.run('a', () => 'done')).toBe('done');
    await locks.close();
  });

  it('connects and locks while each turn of the event loop takes longer than commandTimeoutMs', async () => {
    const locks = redis.manager({
      via: connectTo('127.0.0.1'),
      commandTimeoutMs: COMMAND_TIMEOUT_MS,
      diagnostics: false,
    });
    const lockTwice = async (): Promise<string> => {
      await locks.run('a', () => undefined);
      // Only an attempt that follows a reply has a deadline on the server.
      return locks.run('a', () => 'done');
    };
    const state = { result: '' };
    lockTwice().then(
      (result) => (state.result = result),
      (error: Error) => (state.result = error.message),
    );
    for (let turn = 0; turn < 150 && state.result === ''; turn += 1) {
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1.1 * COMMAND_TIMEOUT_MS);
      await nextTurn();
    }
    expect(state.result).toBe('done');
    await locks.close();
  });
});

describe('the Redis backend', () => {
  it('opens another connection beside one that hangs', async () => {
    const proxy = await redis.proxy();
    const hungServer = await redis.startOtherServer({});
    await hungServer.pause();
    proxy.target = hungServer.port;
    // The first attempt would hang for ten minutes.
    const options = { host: '127.0.0.1', port: proxy.port, connectTimeout: 600_000 };
    const running = redis.manager({ via: { options }, commandTimeoutMs: COMMAND_TIMEOUT_MS }).run('b', () => 'done');
    await until('both connections hang', () => proxy.accepted >= 2);
    proxy.target = redis.server.port;
    expect(await running).toBe('done');
    hungServer.resume();
  });

  it('gets past a sentinel that hangs', async () => {
    const [first] = sentinel.sentinels;
    await first!.pause();
    const locks = redis.manager({ via: { options: sentinel.options }, commandTimeoutMs: COMMAND_TIMEOUT_MS });
    expect(await locks.run('b', () => 'done').finally(() => first!.resume())).toBe('done');
  });
});
