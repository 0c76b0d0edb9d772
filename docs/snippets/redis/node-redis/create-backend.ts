import type { ConfigService } from '@nestjs/config';
import { RedisBackend } from 'nestjs-locked/redis';
import { createClient } from 'redis';

export function createBackend(config: ConfigService): RedisBackend {
  const client = createClient({ url: config.getOrThrow<string>('REDIS_URL') });
  return new RedisBackend({ client });
}
