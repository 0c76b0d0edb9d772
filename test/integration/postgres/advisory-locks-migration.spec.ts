import { beforeEach, describe, expect, it } from '@jest/globals';
import { type INestApplication, Injectable, type Type } from '@nestjs/common';
import { Locked, LockService } from 'nestjs-locked';
import { PostgresBackend } from 'nestjs-locked/postgres';
import { fence, fenceTableSql } from 'nestjs-locked/transactions';
import { DataSource, type EntityManager } from 'typeorm';
import { Wallet } from '../../../docs/snippets/migration/advisory-locks/wallet.entity.js';
import { WalletsService as During } from '../../../docs/snippets/migration/advisory-locks/wallets.service.js';
import { createRootModule } from '../../support/applications/create-root-module.js';
import { inOpenTransaction, server } from '../../support/backends/postgres-setup.js';
import { withApplication } from '../../support/repository/documentation.js';
import { until } from '../../support/time/until.js';

type Wallets = Pick<During, 'deposit'>;

/** The code before the first deploy, which has only the advisory lock. */
@Injectable()
class Before {
  constructor(private readonly dataSource: DataSource) {}

  async deposit(id: number, amount: number): Promise<void> {
    await this.dataSource.transaction(async (manager) => {
      await manager.query('SELECT pg_advisory_xact_lock($1)', [id]);
      await addToBalance(manager, id, amount);
    });
  }
}

/** The code of the first deploy for a lock of the session. */
@Injectable()
class DuringWithSessionLock {
  constructor(private readonly dataSource: DataSource) {}

  @Locked((id: number) => `wallet:${id}`)
  async deposit(id: number, amount: number): Promise<void> {
    await depositWithSessionLock(this.dataSource, id, amount);
  }
}

/** The code of the second deploy, which has only the new lock. */
@Injectable()
class After {
  constructor(private readonly dataSource: DataSource) {}

  @Locked((id: number) => `wallet:${id}`)
  async deposit(id: number, amount: number): Promise<void> {
    await this.dataSource.transaction(async (manager) => {
      await fence(manager);
      await addToBalance(manager, id, amount);
    });
  }
}

const versions = { before: Before, during: During, 'during, with a session lock': DuringWithSessionLock, after: After };

describe('"From advisory locks" of docs/migration/README.md', () => {
  beforeEach(async () => {
    await server.admin.query(`
      DROP TABLE IF EXISTS wallet;
      CREATE TABLE wallet (id int PRIMARY KEY, balance int NOT NULL);
      INSERT INTO wallet VALUES (1, 100)`);
    await server.admin.query(fenceTableSql('postgres'));
  });

  it.each([
    ['before', 'during'],
    ['during', 'before'],
    ['during', 'after'],
    ['after', 'during'],
    ['before', 'during, with a session lock'],
    ['during, with a session lock', 'before'],
    ['during, with a session lock', 'after'],
    ['after', 'during, with a session lock'],
  ] as const)('a holder with the code "%s" makes the code "%s" wait', async (first, second) => {
    expect(await overlapDeposits(versions[first], versions[second])).toBe(115);
  });

  it('loses a deposit without the first deploy', async () => {
    expect([105, 110]).toContain(await overlapDeposits(Before, After));
  });
});

async function addToBalance(manager: EntityManager, id: number, amount: number): Promise<void> {
  const { balance } = await manager.findOneByOrFail(Wallet, { id });
  await manager.update(Wallet, id, { balance: balance + amount });
}

async function depositWithSessionLock(dataSource: DataSource, id: number, amount: number): Promise<void> {
  const session = dataSource.createQueryRunner();
  await session.query('SELECT pg_advisory_lock($1)', [id]);
  try {
    await addToBalance(session.manager, id, amount);
  } finally {
    await session.query('SELECT pg_advisory_unlock($1)', [id]);
    await session.release();
  }
}

/** Starts a deposit of 5 between the read and the write of a deposit of 10, and returns the final balance. */
async function overlapDeposits(first: Type<Wallets>, second: Type<Wallets>): Promise<number> {
  await withReplica(first, (holder) =>
    withReplica(second, async (other) => {
      // A lock on the row lets reads pass, and delays writes.
      const blocker = await inOpenTransaction('SELECT FROM wallet FOR UPDATE');
      const deposits = [holder.get(first).deposit(1, 10)];
      await until('the first deposit waits at its write', async () => (await countWaiting(other)) === 1);
      deposits.push(other.get(second).deposit(1, 5));
      await until('both deposits wait', async () => (await countWaiting(other)) === 2);
      await blocker.query('COMMIT');
      await Promise.all(deposits);
    }),
  );
  return (await server.admin.query('SELECT balance FROM wallet')).rows[0].balance;
}

/** Counts the deposits that wait for the row, for the advisory lock, or for the new lock. */
async function countWaiting(app: INestApplication): Promise<number> {
  const { rows } = await server.admin.query(
    `SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query ~ '^(UPDATE "wallet"|SELECT pg_advisory)'`,
  );
  return rows.length + (await app.get(LockService).inspect('wallet:1')).waiters.length;
}

async function withReplica(service: Type<Wallets>, use: (app: INestApplication) => Promise<void>): Promise<void> {
  const dataSource = await new DataSource({ type: 'postgres', url: server.url, entities: [Wallet] }).initialize();
  const module = createRootModule(
    { providers: [service, { provide: DataSource, useValue: dataSource }] },
    {
      backend: new PostgresBackend({ url: server.url, createTable: true, commandTimeoutMs: 60_000 }),
      leaseMs: 120_000,
      waitMs: 120_000,
    },
  );
  try {
    await withApplication(module, use);
  } finally {
    await dataSource.destroy();
  }
}
