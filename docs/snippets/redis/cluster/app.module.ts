import { Module } from '@nestjs/common';
import { ConfigModule, ConfigService } from '@nestjs/config';
import { Cluster } from 'ioredis';
import { LockModule } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';

@Module({
  imports: [
    ConfigModule.forRoot({ isGlobal: true }),
    LockModule.forRootAsync({
      inject: [ConfigService],
      useFactory: (config: ConfigService) => {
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
        return { backend: new RedisBackend({ client }) };
      },
    }),
  ],
})
export class AppModule {}
