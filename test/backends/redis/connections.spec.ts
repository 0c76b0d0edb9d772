import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { join } from 'node:path';
import { describe, expect } from '@jest/globals';
import { killSubscribers } from '../../support/backends/command-recorder.js';
import { it, untilWaiting } from '../../support/backends/test-redis.js';
import { until } from '../../support/time/until.js';

/** The first byte that a TLS client sends. */
const TLS_HANDSHAKE = 0x16;

describe('the url of the Redis backend', () => {
  it('may have each form that ioredis accepts', async (redis) => {
    const path = join(redis.server.folder, 'other.sock');
    const { port, admin } = await redis.startOtherServer({ unixsocket: path });
    await admin.select(2);
    const addresses = [
      path,
      `unix://${path}`,
      `127.0.0.1:${port}`,
      `//127.0.0.1:${port}`,
      ` REDIS://127.0.0.1:${port}`,
    ];
    for (const address of addresses) {
      const locks = redis.manager({ via: { url: `${address}?db=2&keyPrefix=shop:` } });
      expect(await locks.run('a', () => admin.exists('shop:nestjs-locked:{0}:queue:a'))).toBe(1);
    }
  });

  it('never connects in plain text if it requests TLS', async (redis) => {
    const firstBytes: (number | undefined)[] = [];
    const server = createServer((client) => {
      client.once('data', (data: Buffer) => {
        firstBytes.push(data[0]);
        client.destroy();
      });
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    redis.cleanups.push(() => server.close());
    const host = `127.0.0.1:${(server.address() as AddressInfo).port}`;
    const queries = ['ssl=true', 'sslmode=require', 'tls=true'].map((query) => `redis://${host}?${query}`);
    for (const url of [`REDISS://${host}`, `rediss://${host}?tls=`, ...queries]) {
      await expect(redis.backend({ url }).inspect('a')).rejects.toThrow();
    }
    expect(firstBytes).toEqual(Array.from({ length: 5 }, () => TLS_HANDSHAKE));
  });
});

describe('a process without locks on Redis', () => {
  it('does not connect again when the server closes its connections, until it needs a lock', async (redis) => {
    const proxy = await redis.proxy();
    const [idle, other] = [redis.manager({ via: proxy, diagnostics: false }), redis.manager({ diagnostics: false })];
    await idle.run('a', () => undefined);
    const { accepted } = proxy;
    await killSubscribers(redis);
    await until('the subscriber connection is closed', () => proxy.connections === 1 || proxy.accepted > accepted);
    // These round trips take longer than a new connection would.
    for (let count = 0; count < 20; count += 1) await idle.inspect('a');
    expect(proxy.accepted).toBe(accepted);

    const lock = await other.acquire('a');
    const waiting = idle.run('a', () => 'granted');
    await untilWaiting(other);
    await lock.release();
    expect(await waiting).toBe('granted');
  });
});

describe('a cache that calls FLUSHDB', () => {
  it('removes the held locks of its own database', async (redis) => {
    await redis.manager().acquire('a');
    await redis.admin.flushdb();
    expect(await redis.manager().tryAcquire('a', { backendTimeoutMs: 60_000 })).not.toBeNull();
  });

  it('does not affect the locks of another database', async (redis) => {
    const via = { url: `${redis.server.url}/1` };
    const lock = await redis.manager({ via }).acquire('a');
    await redis.admin.flushdb();
    expect(await redis.manager({ via }).tryAcquire('a', { backendTimeoutMs: 60_000 })).toBeNull();
    expect(await lock.release()).toBe(true);
  });
});
