import { setTimeout } from 'node:timers/promises';
import { Injectable, Logger } from '@nestjs/common';

/** Stands for the API of a payment provider, which charges once for each idempotency key. */
@Injectable()
export class PaymentProviderService {
  private readonly logger = new Logger(PaymentProviderService.name);
  private readonly chargeIds = new Map<string, number>();

  /** Resolves to the ID of the charge. */
  async charge(amount: number, idempotencyKey: string): Promise<number> {
    await setTimeout(500);
    const knownId = this.chargeIds.get(idempotencyKey);
    if (knownId !== undefined) return knownId;

    const chargeId = this.chargeIds.size + 1;
    this.chargeIds.set(idempotencyKey, chargeId);
    this.logger.log(`Charge ${chargeId}: ${amount}`);
    return chargeId;
  }
}
