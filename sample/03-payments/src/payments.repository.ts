import { setTimeout } from 'node:timers/promises';
import { Injectable } from '@nestjs/common';

export interface Payment {
  readonly bookingId: number;
  readonly amount: number;
  readonly idempotencyKey: string;
  /** Set when the provider has confirmed the charge. */
  readonly chargeId?: number;
}

/** Stands for a table of your database. A read and a write take a round trip each. */
@Injectable()
export class PaymentsRepository {
  private readonly rows = new Map<number, Payment>();

  async find(bookingId: number): Promise<Payment | undefined> {
    await setTimeout(100);
    return this.rows.get(bookingId);
  }

  async save(payment: Payment): Promise<Payment> {
    await setTimeout(100);
    this.rows.set(payment.bookingId, payment);
    return payment;
  }
}
