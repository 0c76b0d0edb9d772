import { Injectable, type OnApplicationShutdown } from '@nestjs/common';
import { Redis } from 'ioredis';
import { Locked } from 'nestjs-locked';
import { REDIS_PREFIX, REDIS_URL } from './redis.constants.js';

/** Numbers the invoices of each customer consecutively. */
@Injectable()
export class InvoicesService implements OnApplicationShutdown {
  private readonly redis = new Redis(REDIS_URL);

  /** Resolves to the number of the invoice. BullMQ may run a job again after a crash, which gets the same number. */
  @Locked((customerId: number) => `invoices:${customerId}`, { waitMs: 0 })
  async write(customerId: number, jobId: string): Promise<number> {
    const invoices = `${REDIS_PREFIX}:invoices:${customerId}`;
    const knownNumber = await this.redis.hget(invoices, jobId);
    if (knownNumber !== null) return Number(knownNumber);

    const number = (await this.redis.hlen(invoices)) + 1;
    await this.redis.hset(invoices, jobId, number);
    return number;
  }

  onApplicationShutdown(): void {
    this.redis.disconnect();
  }
}
