import { Injectable } from '@nestjs/common';
import { Locked } from 'nestjs-locked';
import { fence } from 'nestjs-locked/transactions';
import { DataSource } from 'typeorm';
import { ProcessedEvent } from './processed-event.entity.js';
import { Wallet } from './wallet.entity.js';

export interface PaymentEvent {
  id: string;
  walletId: number;
  amount: number;
}

@Injectable()
export class WebhooksService {
  constructor(private readonly dataSource: DataSource) {}

  @Locked((event: PaymentEvent) => `wallet:${event.walletId}`, { waitMs: 3_000 })
  async handlePayment(event: PaymentEvent): Promise<void> {
    await this.dataSource.transaction(async (manager) => {
      await fence(manager);
      if (await manager.existsBy(ProcessedEvent, { id: event.id })) return;
      await manager.insert(ProcessedEvent, { id: event.id });

      const wallet = await manager.findOneByOrFail(Wallet, { id: event.walletId });
      await manager.update(Wallet, wallet.id, { balance: wallet.balance + event.amount });
    });
  }
}
