import { Module } from '@nestjs/common';
import { ConfigModule, ConfigService } from '@nestjs/config';
import { getConnectionToken, MongooseModule } from '@nestjs/mongoose';
import type { Connection } from 'mongoose';
import { LockModule } from 'nestjs-locked';
import { MongoBackend } from 'nestjs-locked/mongodb';
import { Wallet, WalletSchema } from './wallet.schema.js';
import { WalletsController } from './wallets.controller.js';
import { WalletsService } from './wallets.service.js';

@Module({
  imports: [
    ConfigModule.forRoot({ isGlobal: true }),
    MongooseModule.forRootAsync({
      inject: [ConfigService],
      useFactory: (config: ConfigService) => ({
        uri: config.get<string>('MONGODB_URL', 'mongodb://127.0.0.1:27017/shop'),
      }),
    }),
    MongooseModule.forFeature([{ name: Wallet.name, schema: WalletSchema }]),
    LockModule.forRootAsync({
      inject: [getConnectionToken()],
      useFactory: (connection: Connection) => ({ backend: new MongoBackend({ connection }) }),
    }),
  ],
  controllers: [WalletsController],
  providers: [WalletsService],
})
export class AppModule {}
