import { Module } from '@nestjs/common';
import { ConfigModule, ConfigService } from '@nestjs/config';
import { getConnectionToken, MongooseModule } from '@nestjs/mongoose';
import { ClsPluginTransactional, TransactionHost } from '@nestjs-cls/transactional';
import { TransactionalAdapterMongoose } from '@nestjs-cls/transactional-adapter-mongoose';
import type { Connection } from 'mongoose';
import { ClsModule } from 'nestjs-cls';
import { LockModule } from 'nestjs-locked';
import { MongoBackend } from 'nestjs-locked/mongodb';
import { fromMongoose } from 'nestjs-locked/transactions';
import { Wallet, WalletSchema } from './wallet.schema.js';
import { WalletsController } from './wallets.controller.js';
import { WalletsService } from './wallets.service.js';

const adapter = new TransactionalAdapterMongoose({
  mongooseConnectionToken: getConnectionToken(),
});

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
    ClsModule.forRoot({ plugins: [new ClsPluginTransactional({ adapter })] }),
    LockModule.forRootAsync({
      inject: [getConnectionToken(), TransactionHost],
      useFactory: (connection: Connection, host: TransactionHost<typeof adapter>) => ({
        backend: new MongoBackend({ connection }),
        transactions: fromMongoose(connection, { host }),
      }),
    }),
  ],
  controllers: [WalletsController],
  providers: [WalletsService],
})
export class AppModule {}
