import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { LockService } from 'nestjs-locked';
import * as multipleBackends from '../../../docs/snippets/multiple-backends/app.module.js';
import { ThumbnailsService } from '../../../docs/snippets/multiple-backends/thumbnails.service.js';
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
});
