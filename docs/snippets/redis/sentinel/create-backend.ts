import type { ConfigService } from '@nestjs/config';
import { RedisBackend } from 'nestjs-locked/redis';

export function createBackend(config: ConfigService): RedisBackend {
  const sentinel = {
    host: config.getOrThrow<string>('SENTINEL_HOST'),
    port: Number(config.get('SENTINEL_PORT', 26379)),
  };
  return new RedisBackend({
    options: {
      name: 'locks',
      sentinels: [sentinel],
      username: config.getOrThrow<string>('REDIS_USERNAME'),
      password: config.getOrThrow<string>('REDIS_PASSWORD'),
    },
  });
}
