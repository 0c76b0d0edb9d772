// #region application
import { ClsPluginTransactional, TransactionHost } from '@nestjs-cls/transactional';
import { TransactionalAdapterMongoose } from '@nestjs-cls/transactional-adapter-mongoose';
import { Injectable, Module } from '@nestjs/common';
import { getConnectionToken, InjectModel, MongooseModule, Prop, Schema, SchemaFactory } from '@nestjs/mongoose';
import type { Connection, Model } from 'mongoose';
import { ClsModule } from 'nestjs-cls';
import { Locked, LockModule } from 'nestjs-locked';
import { MongoBackend } from 'nestjs-locked/mongodb';
import { fromMongoose } from 'nestjs-locked/transactions';

@Schema()
export class Wallet {
  @Prop({ required: true })
  balance!: number;
}

@Injectable()
export class WalletsService {
  constructor(
    @InjectModel(Wallet.name) private readonly wallets: Model<Wallet>,
    private readonly txHost: TransactionHost<TransactionalAdapterMongoose>,
  ) {}

  @Locked((id: string) => `wallet:${id}`, { transaction: true })
  async deposit(id: string, amount: number): Promise<void> {
    const wallet = await this.wallets.findById(id).session(this.txHost.tx).orFail();
    wallet.balance += amount;
    await wallet.save({ session: this.txHost.tx });
  }
}

@Module({
  imports: [
    MongooseModule.forRoot(process.env['MONGODB_URL'] ?? 'mongodb://localhost/app'),
    MongooseModule.forFeature([{ name: Wallet.name, schema: SchemaFactory.createForClass(Wallet) }]),
    ClsModule.forRoot({
      plugins: [
        new ClsPluginTransactional({
          adapter: new TransactionalAdapterMongoose({ mongooseConnectionToken: getConnectionToken() }),
        }),
      ],
    }),
    LockModule.forRootAsync({
      inject: [getConnectionToken(), TransactionHost],
      useFactory: (connection: Connection, host: TransactionHost<TransactionalAdapterMongoose>) => ({
        backend: new MongoBackend({ connection }),
        transactions: fromMongoose(connection, { host }),
      }),
    }),
  ],
  providers: [WalletsService],
})
export class AppModule {}
// #endregion
