// #region application
import { Injectable, Module } from '@nestjs/common';
import { getConnectionToken, InjectModel, MongooseModule, Prop, Schema, SchemaFactory } from '@nestjs/mongoose';
import mongoose, { type Connection, type Model } from 'mongoose';
import { Locked, LockModule } from 'nestjs-locked';
import { MongoBackend } from 'nestjs-locked/mongodb';
import { fromMongoose } from 'nestjs-locked/transactions';

// Makes all models use the open transaction.
mongoose.set('transactionAsyncLocalStorage', true);

@Schema()
export class Wallet {
  @Prop({ required: true })
  balance!: number;
}

@Injectable()
export class WalletsService {
  constructor(@InjectModel(Wallet.name) private readonly wallets: Model<Wallet>) {}

  @Locked((id: string) => `wallet:${id}`, { transaction: true })
  async deposit(id: string, amount: number): Promise<void> {
    const wallet = await this.wallets.findById(id).orFail();
    wallet.balance += amount;
    await wallet.save();
  }
}

@Module({
  imports: [
    MongooseModule.forRoot(process.env['MONGODB_URL'] ?? 'mongodb://localhost/app'),
    MongooseModule.forFeature([{ name: Wallet.name, schema: SchemaFactory.createForClass(Wallet) }]),
    LockModule.forRootAsync({
      inject: [getConnectionToken()],
      useFactory: (connection: Connection) => ({
        backend: new MongoBackend({ connection }),
        transactions: fromMongoose(connection),
      }),
    }),
  ],
  providers: [WalletsService],
})
export class AppModule {}
// #endregion
