import { Prop, Schema, SchemaFactory } from '@nestjs/mongoose';

@Schema()
export class Wallet {
  @Prop({ type: Number })
  _id!: number;

  @Prop({ type: Number, default: 0 })
  balance!: number;
}

export const WalletSchema = SchemaFactory.createForClass(Wallet);
