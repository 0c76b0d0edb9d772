import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, it } from '@jest/globals';
import { Injectable, Module } from '@nestjs/common';
import { Locked, LockModule, LockService } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { withApplication } from '../../support/repository/documentation.js';
import { ROOT } from '../../support/repository/source.js';
import { startRedisServer } from '../../support/servers/redis-server.js';
import { until } from '../../support/time/until.js';

@Injectable()
class SearchService {
  @Locked('search-index', { waitMs: Infinity })
  async update<T>(callback: () => Promise<T>): Promise<T> {
    return callback();
  }
}

it('the standalone script and a locked method exclude each other, and the script exits by itself', async () => {
  const redis = await startRedisServer();
  @Module({
    imports: [LockModule.forRoot({ backend: new RedisBackend({ url: redis.url }) })],
    providers: [SearchService],
  })
  class AppModule {}

  const args = ['--import', './test/support/processes/typescript.mjs', 'docs/snippets/standalone-script/reindex.mjs'];
  const options = { cwd: ROOT, env: { ...process.env, REDIS_URL: redis.url }, timeout: 100_000 };
  try {
    await withApplication(AppModule, async (app) => {
      const search = app.get(SearchService);
      let output = '';
      const { script, releasedAt } = await search.update(async () => {
        const script = promisify(execFile)(process.execPath, args, options);
        script.child.stdout?.on('data', (chunk: string) => (output += chunk));
        const inspect = () => app.get(LockService).inspect('search-index');
        await until('the script waits or runs', async () => output !== '' || (await inspect()).waiters.length > 0);
        expect(output).toBe('');
        return { script, releasedAt: performance.now() };
      });

      await until('the script runs', () => output !== '');
      // The script holds the lock for two seconds.
      expect((await search.update(async () => performance.now())) - releasedAt).toBeGreaterThan(1_900);
      expect((await script).stdout).toBe('Rebuilding the search index\nDone\n');
    });
  } finally {
    await redis.stop();
  }
});
