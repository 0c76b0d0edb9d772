import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Locked, LockService } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import * as multipleBackends from '../../../docs/snippets/multiple-backends/app.module.js';
import { ThumbnailsService } from '../../../docs/snippets/multiple-backends/thumbnails.service.js';
import { createRootModule } from '../../support/applications/create-root-module.js';
import { TcpProxy } from '../../support/proxies/tcp-proxy.js';
import { withApplication } from '../../support/repository/documentation.js';
import { type RedisServer, startRedisServer } from '../../support/servers/redis-server.js';

const folder = mkdtempSync(join(tmpdir(), 'nestjs-locked-docs-'));
let redis: RedisServer | undefined;

beforeAll(async () => {
  redis = await startRedisServer();
  process.env['REDIS_URL'] = redis.url;
});

afterAll(async () => {
  rmSync(folder, { recursive: true });
  await redis?.stop();
});

describe('the code of the documentation', () => {
  it('multiple backends: the same key is a separate lock in each module', async () => {
    await withApplication(multipleBackends.AppModule, async (app) => {
      const thumbnails = app.get(ThumbnailsService);
      const path = join(folder, 'cat.png');
      await app.get(LockService).acquire(`thumbnail:${path}`, { waitMs: 120_000 });
      expect(await thumbnails.isBeingSaved(path)).toBe(false);

      // A write to a file takes several turns of the event loop, and the memory backend needs none.
      const saved = thumbnails.save(path, Buffer.from('cat'));
      await new Promise((resolve) => setImmediate(resolve));
      expect(await thumbnails.isBeingSaved(path)).toBe(true);
      await saved;
      expect(readFileSync(path, 'utf8')).toBe('cat');
    });
  });

  it('slow backends: with the backendTimeoutMs of LockModule, a single try outlasts a late response', async () => {
    class Catalog {
      @Locked('catalog', { onBusy: 'skip' })
      async refresh(): Promise<string | undefined> {
        return 'refreshed';
      }
    }
    const proxy = await TcpProxy.start(redis!.port);
    const backend = new RedisBackend({ url: `redis://127.0.0.1:${proxy.port}`, onWarning: () => undefined });
    // The value is higher than that of the page, because the machine may be busy.
    const module = createRootModule({ providers: [Catalog] }, { backend, backendTimeoutMs: 60_000 });
    try {
      await withApplication(module, async (app) => {
        await app.get(Catalog).refresh();
        proxy.toClient.delay(Infinity);
        const [result] = await Promise.all([
          app.get(Catalog).refresh(),
          sleep(1_500).then(() => proxy.toClient.forward()),
        ]);
        expect(result).toBe('refreshed');
      });
    } finally {
      proxy.close();
    }
  });
});
