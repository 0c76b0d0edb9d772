import { Prop, Schema, SchemaFactory } from '@nestjs/mongoose';

@Schema()
export class Wallet {
  @Prop({ type: String, required: true, unique: true })
  owner!: string;

  @Prop({ type: Number, default: 0 })
  balance!: number;
}

export const WalletSchema = SchemaFactory.createForClass(Wallet);
