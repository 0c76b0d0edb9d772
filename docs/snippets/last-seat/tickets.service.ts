import { ConflictException, Injectable, UnprocessableEntityException } from '@nestjs/common';
import { Pool, type PoolClient } from 'pg';

export interface Ticket {
  id: string;
  concert: string;
}

@Injectable()
export class TicketsService {
  constructor(private readonly pool: Pool) {}

  buy(concert: string, key: string): Promise<Ticket> {
    return this.transaction(async (client) => {
      const inserted = await client.query(
        'INSERT INTO ticket (client_key, concert) VALUES ($1, $2) ON CONFLICT DO NOTHING',
        [key, concert],
      );
      if (inserted.rowCount === 1) {
        const updated = await client.query(
          'UPDATE concert SET seats_left = seats_left - 1 WHERE id = $1 AND seats_left > 0',
          [concert],
        );
        if (updated.rowCount === 0)
          throw new ConflictException(`No seat is left for ${concert}`);
      }
      const select = 'SELECT id, concert FROM ticket WHERE client_key = $1';
      const [ticket] = (await client.query<Ticket>(select, [key])).rows;
      if (ticket?.concert !== concert) {
        throw new UnprocessableEntityException(
          'This Idempotency-Key belongs to another ticket',
        );
      }
      return ticket;
    });
  }

  private async transaction<T>(callback: (client: PoolClient) => Promise<T>): Promise<T> {
    const client = await this.pool.connect();
    try {
      await client.query('BEGIN');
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
}
