import type { Provider } from '@nestjs/common';
import { ConfigService } from '@nestjs/config';
import { LocksStorage } from '@nestjs/locks';
import { NestLocksStore } from 'nestjs-locked/nestjs-locks';
import { RedisBackend } from 'nestjs-locked/redis';

export const lockStoreProvider: Provider = {
  provide: NestLocksStore,
  inject: [ConfigService, LocksStorage],
  useFactory: (config: ConfigService, storage: LocksStorage) => {
    const url = config.get('REDIS_URL', 'redis://localhost:6379');
    return new NestLocksStore(new RedisBackend({ url }), storage);
  },
};
