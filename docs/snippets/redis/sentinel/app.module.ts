import { Module } from '@nestjs/common';
import { ConfigModule, ConfigService } from '@nestjs/config';
import { LockModule } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';

@Module({
  imports: [
    ConfigModule.forRoot({ isGlobal: true }),
    LockModule.forRootAsync({
      inject: [ConfigService],
      useFactory: (config: ConfigService) => ({
        backend: new RedisBackend({
          options: {
            name: 'locks',
            sentinels: [
              {
                host: config.getOrThrow<string>('SENTINEL_HOST'),
                port: Number(config.get('SENTINEL_PORT', 26379)),
              },
            ],
            username: config.getOrThrow<string>('REDIS_USERNAME'),
            password: config.getOrThrow<string>('REDIS_PASSWORD'),
          },
        }),
      }),
    }),
  ],
})
export class AppModule {}
