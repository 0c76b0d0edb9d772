import { Module } from '@nestjs/common';
import { ConfigModule, ConfigService } from '@nestjs/config';
import { LockModule } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { createClient } from 'redis';

@Module({
  imports: [
    ConfigModule.forRoot({ isGlobal: true }),
    LockModule.forRootAsync({
      inject: [ConfigService],
      useFactory: (config: ConfigService) => {
        const client = createClient({ url: config.getOrThrow<string>('REDIS_URL') });
        return { backend: new RedisBackend({ client }) };
      },
    }),
  ],
})
export class AppModule {}
