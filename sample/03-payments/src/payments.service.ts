import { randomUUID } from 'node:crypto';
import { Injectable } from '@nestjs/common';
import { Locked } from 'nestjs-locked';
import { PaymentProviderService } from './payment-provider.service.js';
import { type Payment, PaymentsRepository } from './payments.repository.js';

/** Stands for the price that is stored with the booking. */
const PRICE = 50;

@Injectable()
export class PaymentsService {
  constructor(
    private readonly payments: PaymentsRepository,
    private readonly provider: PaymentProviderService,
  ) {}

  /** Charges a booking unless it is paid, and returns its payment. */
  @Locked((bookingId: number) => `booking:${bookingId}`)
  async pay(bookingId: number): Promise<Payment> {
    // The payment is stored before the charge. After a crash, the next request finds it and repeats the charge with the
    // same idempotency key, which the provider recognizes.
    const payment =
      (await this.payments.find(bookingId)) ??
      (await this.payments.save({ bookingId, amount: PRICE, idempotencyKey: randomUUID() }));
    if (payment.chargeId !== undefined) return payment;

    const chargeId = await this.provider.charge(payment.amount, payment.idempotencyKey);
    return this.payments.save({ ...payment, chargeId });
  }
}
