import { setTimeout } from 'node:timers/promises';
import { LockManager } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';

const lockManager = new LockManager({
  backend: new RedisBackend({ url: process.env.REDIS_URL ?? 'redis://localhost:6379' }),
});

try {
  await lockManager.run('search-index', { waitMs: 60_000 }, async () => {
    console.log('Rebuilding the search index');
    await setTimeout(2000);
  });
  console.log('Done');
} finally {
  await lockManager.close();
}
