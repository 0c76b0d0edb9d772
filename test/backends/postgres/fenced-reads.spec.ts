import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, describe, expect, it } from '@jest/globals';
import { Injectable, type Type } from '@nestjs/common';
import { LockService } from 'nestjs-locked';
import { Pool } from 'pg';
import { WalletsService } from '../../../docs/snippets/failures/wallets.service.js';
import { createRootModule } from '../../support/applications/create-root-module.js';
import { server } from '../../support/backends/postgres-setup.js';
import { withApplication } from '../../support/repository/documentation.js';
import { ROOT } from '../../support/repository/source.js';
import { until } from '../../support/time/until.js';

/** Makes the mistake that the page warns of: it checks the token only on the write. */
@Injectable()
class WriteOnlyCheckService {
  constructor(
    private readonly locks: LockService,
    private readonly pool: Pool,
  ) {}

  async deposit(id: number, amount: number): Promise<void> {
    await this.locks.run(`wallet:${id}`, async (lock) => {
      const { rows } = await this.pool.query('SELECT balance FROM wallet WHERE id = $1', [id]);
      await this.pool.query('UPDATE wallet SET balance = $3, fence = $2 WHERE id = $1 AND fence <= $2', [
        id,
        lock.fencingToken,
        rows[0].balance + amount,
      ]);
    });
  }
}

describe('the fencing tokens of docs/failures.md', () => {
  beforeEach(async () => {
    const [, addColumn] = /^```sql\n(.+?)^```/ms.exec(readFileSync(join(ROOT, 'docs/failures.md'), 'utf8')) ?? [];
    await server.admin.query(`
      DROP TABLE IF EXISTS wallet;
      CREATE TABLE wallet (id integer PRIMARY KEY, balance integer NOT NULL);
      INSERT INTO wallet VALUES (7, 100);
      ${addColumn}`);
  });

  it('loses an accepted deposit if only the write checks the token', async () => {
    expect(await overlapDeposits(WriteOnlyCheckService)).toEqual({ accepted: [110, 105], balance: 105 });
  });

  it('rejects the stale write with the code of the page, so that a retry gives the right balance', async () => {
    expect(await overlapDeposits(WalletsService)).toEqual({ accepted: [105], balance: 105 });
    await withWallets(WalletsService, server.admin, (wallets) => wallets.deposit(7, 10));
    expect(await readBalance()).toBe(115);
  });

  it('rejects the read of a holder whose token is smaller than the stored token', async () => {
    await server.admin.query('UPDATE wallet SET fence = $1', [2n ** 63n - 1n]);
    await withWallets(WalletsService, server.admin, async (wallets) => {
      await expect(wallets.deposit(7, 10)).rejects.toThrow('has a later holder');
    });
    expect(await readBalance()).toBe(100);
  });
});

type Wallets = Pick<WalletsService, 'deposit'>;

/**
 * A reads and loses its lock, B reads, A writes, and B writes. Returns the balances that the database accepted, and the
 * final balance.
 */
async function overlapDeposits(service: Type<Wallets>): Promise<{ accepted: number[]; balance: number }> {
  const pausedWrites: (() => void)[] = [];
  const accepted: number[] = [];
  const query = async (sql: string, values: unknown[]): Promise<unknown> => {
    if (!sql.includes('SET balance')) return server.admin.query(sql, values);
    await new Promise<void>((resume) => pausedWrites.push(resume));
    const result = await server.admin.query(sql, values);
    if (result.rowCount === 1) accepted.push(await readBalance());
    return result;
  };
  await withWallets(service, { query }, async (wallets, locks) => {
    const first = Promise.allSettled([wallets.deposit(7, 10)]);
    await until('A has read', () => pausedWrites.length === 1);
    for (const { claim } of (await locks.inspect('wallet:7')).holders) await locks.forceRelease('wallet:7', { claim });
    const second = wallets.deposit(7, 5);
    await until('B has read', () => pausedWrites.length === 2);
    pausedWrites.shift()?.();
    expect(await first).toMatchObject([{ status: 'rejected' }]);
    pausedWrites.shift()?.();
    await second;
  });
  return { accepted, balance: await readBalance() };
}

function withWallets(
  service: Type<Wallets>,
  pool: object,
  use: (wallets: Wallets, locks: LockService) => Promise<void>,
): Promise<void> {
  const module = createRootModule({ providers: [service, { provide: Pool, useValue: pool }] });
  return withApplication(module, (app) => use(app.get(service), app.get(LockService)));
}

async function readBalance(): Promise<number> {
  return (await server.admin.query('SELECT balance FROM wallet')).rows[0].balance;
}
