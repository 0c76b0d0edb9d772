import type { ConfigService } from '@nestjs/config';
import { Cluster } from 'ioredis';
import { RedisBackend } from 'nestjs-locked/redis';

export function createBackend(config: ConfigService): RedisBackend {
  const node = {
    host: config.getOrThrow<string>('REDIS_HOST'),
    port: Number(config.get('REDIS_PORT', 6379)),
  };
  const client = new Cluster([node], {
    lazyConnect: true,
    redisOptions: {
      username: config.getOrThrow<string>('REDIS_USERNAME'),
      password: config.getOrThrow<string>('REDIS_PASSWORD'),
    },
  });
  return new RedisBackend({ client });
}
