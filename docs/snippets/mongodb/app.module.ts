import { Module } from '@nestjs/common';
import { ConfigModule, ConfigService } from '@nestjs/config';
import { LockModule } from 'nestjs-locked';
import { MongoBackend } from 'nestjs-locked/mongodb';

@Module({
  imports: [
    ConfigModule.forRoot({ isGlobal: true }),
    LockModule.forRootAsync({
      inject: [ConfigService],
      useFactory: (config: ConfigService) => ({
        backend: new MongoBackend({
          url: config.get('MONGODB_URL', 'mongodb://127.0.0.1:27017/shop'),
        }),
      }),
    }),
  ],
})
export class AppModule {}
