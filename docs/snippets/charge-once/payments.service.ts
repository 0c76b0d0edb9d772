import { hash } from 'node:crypto';
import { Injectable, ServiceUnavailableException } from '@nestjs/common';
import { ConfigService } from '@nestjs/config';
import { Locked } from 'nestjs-locked';
import { fence } from 'nestjs-locked/transactions';
import { Pool, type PoolClient } from 'pg';

export interface Payment {
  booking: number;
  key: string;
  amount: number;
  status: 'started' | 'paid' | 'declined';
}

@Injectable()
export class PaymentsService {
  constructor(
    private readonly pool: Pool,
    private readonly config: ConfigService,
  ) {}

  @Locked((booking: number) => `booking:${booking}`, { onLost: 'ignore' })
  async pay(booking: number, key: string, amount: number): Promise<Payment> {
    const payment = await this.inFencedTransaction((client) =>
      this.findOrCreate(client, booking, key, amount),
    );
    if (payment.status !== 'started') return payment;

    const status = await this.charge(payment).catch((cause: unknown) => {
      throw new ServiceUnavailableException('Retry with the same Idempotency-Key', { cause });
    });
    const update = 'UPDATE payment SET status = $3 WHERE booking = $1 AND key = $2';
    await this.pool.query(update, [booking, payment.key, status]);
    return { ...payment, status };
  }

  private async findOrCreate(
    client: PoolClient,
    booking: number,
    key: string,
    amount: number,
  ): Promise<Payment> {
    // Finds the payment with this key, or else a payment of the booking that was not declined.
    const select = `
      SELECT * FROM payment WHERE booking = $1 AND (key = $2 OR status <> 'declined')
      ORDER BY key = $2 DESC`;
    const [existing] = (await client.query<Payment>(select, [booking, key])).rows;
    if (existing) return existing;

    const insert = 'INSERT INTO payment (booking, key, amount) VALUES ($1, $2, $3)';
    await client.query(insert, [booking, key, amount]);
    return { booking, key, amount, status: 'started' };
  }

  private async inFencedTransaction<T>(
    callback: (client: PoolClient) => Promise<T>,
  ): Promise<T> {
    const client = await this.pool.connect();
    try {
      await client.query('BEGIN');
      await fence(client);
      const result = await callback(client);
      await client.query('COMMIT');
      return result;
    } catch (error) {
      await client.query('ROLLBACK');
      throw error;
    } finally {
      client.release();
    }
  }

  private async charge({ booking, key, amount }: Payment): Promise<'paid' | 'declined'> {
    // The hash includes the booking, because two clients may choose the same key.
    const idempotencyKey = hash('sha256', JSON.stringify([booking, key]));
    const response = await fetch(this.config.getOrThrow<string>('PROVIDER_URL'), {
      method: 'POST',
      headers: { 'Content-Type': 'application/json', 'Idempotency-Key': idempotencyKey },
      body: JSON.stringify({ booking, amount }),
      signal: AbortSignal.timeout(10_000),
    });
    if (response.ok) return 'paid';
    if (response.status === 402) return 'declined';
    throw new Error(`The payment provider responded with status ${response.status}`);
  }
}
