import { Injectable } from '@nestjs/common';
import { LockService } from 'nestjs-locked';
import { Pool } from 'pg';

@Injectable()
export class WalletsService {
  constructor(
    private readonly locks: LockService,
    private readonly pool: Pool,
  ) {}

  async deposit(id: number, amount: number): Promise<void> {
    await this.locks.run(`wallet:${id}`, async (lock) => {
      // The read stores the token. From now on, earlier holders cannot write.
      const { rows } = await this.pool.query<{ balance: number }>(
        'UPDATE wallet SET fence = $2 WHERE id = $1 AND fence <= $2 RETURNING balance',
        [id, lock.fencingToken],
      );
      const [wallet] = rows;
      if (!wallet) throw new Error(`Wallet ${id} does not exist, or has a later holder`);

      // The write succeeds only if no later holder has stored its token.
      const { rowCount } = await this.pool.query(
        'UPDATE wallet SET balance = $3 WHERE id = $1 AND fence = $2',
        [id, lock.fencingToken, wallet.balance + amount],
      );
      if (rowCount === 0) throw new Error(`Wallet ${id} has a later holder`);
    });
  }
}
