import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { describe, expect } from '@jest/globals';
import { Redis } from 'ioredis';
import { freePort } from '../../support/free-port.js';
import { it } from '../../support/own-redis.js';

describe('a lock manager on Redis', () => {
  it('closes at once if its requests were never sent, because no server listens', async (redis) => {
    const locks = redis.manager({ via: { port: await freePort() }, drainMs: 10_000 });
    await expect(locks.acquire('a', { waitMs: 0 })).rejects.toThrow(/ECONNREFUSED/);
    const startedAt = performance.now();
    await locks.close();
    // It waits for 2.5 s if a request may have been sent.
    expect(performance.now() - startedAt).toBeLessThan(2_400);
  });

  it('uses the same keys, whether a URL, options or a client have the keyPrefix', async (redis) => {
    const url = `${redis.server.url}/0?keyPrefix=shop:`;
    const client = new Redis(url, { lazyConnect: true });
    const options = { host: '127.0.0.1', port: redis.server.port, keyPrefix: 'shop:' };
    const locks = [{ url }, { client }, { options }].map((via) => redis.manager({ via, waitMs: 0 }));
    const held = await locks[0]!.acquire('a');
    for (const other of locks.slice(1)) expect(await other.tryAcquire('a')).toBeNull();
    await held.release();
    client.disconnect();
  });

  it('leaves no lock behind after process.exit(), and no claim that joined last', async ({ server, admin }) => {
    const args = ['--import', join(import.meta.dirname, '../../support/typescript.mjs')];
    await promisify(execFile)(process.execPath, [...args, join(import.meta.dirname, 'exit.process.ts'), server.url]);
    expect(await admin.keys('*:queue:*')).toEqual([]);
  });

  it('returns from a locked method whose connection is lost after the attempt to release', async (redis) => {
    const locks = redis.manager();
    const seen: string[] = [];
    locks.subscribe(({ type }) => void seen.push(type));
    await locks.run('job', async () => {
      await redis.server.kill();
      // Then the client knows that it has no connection.
      await expect(locks.inspect('another job')).rejects.toThrow();
    });
    expect(seen).toContain('release-failed');
  });
});
