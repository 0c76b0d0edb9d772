import { setTimeout as sleep } from 'node:timers/promises';
import { type Lock, LockManager } from 'nestjs-locked';
import { fence, fenceTableSql } from 'nestjs-locked/transactions';
import { BrokenBackend } from './broken.backend.js';
import { type Database } from './database.js';

/**
 * What protects the balance if the lock fails:
 * - `'nothing'`.
 * - `'column'`: the row of the balance has the newest fencing token, which is checked when the balance is written.
 * - `'fence'`: each transaction begins with `fence()`.
 */
export type Protection = 'nothing' | 'column' | 'fence';

export interface Outcome {
  /** How many of the calls succeeded. */
  readonly committed: number;
  /** How many additions of successful calls are missing in the balance. */
  readonly lost: number;
}

/**
 * Lets many callers add one to the same balance, under a broken lock that lets all of them in. Each reads the balance
 * and writes it in one transaction.
 */
export async function breakTheLock(
  database: Database,
  isolationLevel: string,
  protection: Protection,
  callers = 200,
): Promise<Outcome> {
  await createAccount(database);
  const backend = new BrokenBackend();
  const calls = Array.from({ length: callers }, async () => {
    // A lock manager for each caller, as if each were another replica.
    const locks = new LockManager({ backend });
    try {
      await locks.run('account', (lock) =>
        runTransaction(database, isolationLevel, protection, () => addOne(database, lock, protection, 1)),
      );
    } finally {
      await locks.close();
    }
  });
  const committed = (await Promise.allSettled(calls)).filter(({ status }) => status === 'fulfilled').length;
  return { committed, lost: committed - (await readBalance(database)) };
}

/** Returns whether additions were lost with nothing, and none with a fence. Without a commit, nothing could be lost. */
export function isProof(outcomes: readonly Readonly<Record<'nothing' | 'fence', Outcome>>[]): boolean {
  return (
    outcomes.some(({ nothing }) => nothing.lost > 0) &&
    outcomes.every(({ fence: { lost, committed } }) => lost === 0 && committed > 0)
  );
}

/** Creates an empty account, and the table of fencing tokens. */
export async function createAccount(database: Database): Promise<void> {
  await database.query(fenceTableSql(database.dialect));
  await database.query('DROP TABLE IF EXISTS account');
  await database.query('CREATE TABLE account (balance int NOT NULL, token bigint NOT NULL)');
  await database.query('INSERT INTO account VALUES (0, 0)');
}

export function runTransaction(
  database: Database,
  isolationLevel: string,
  protection: Protection,
  body: () => Promise<void>,
): Promise<void> {
  const { dialect } = database;
  return database.transaction(isolationLevel, async () => {
    if (protection === 'fence') await fence({ dialect, query: (sql, values) => database.query(sql, values) });
    await body();
  });
}

/** Reads the balance, and writes it `ms` milliseconds later. */
export async function addOne(
  database: Database,
  { fencingToken }: Lock,
  protection: Protection,
  ms: number,
): Promise<void> {
  const balance = await readBalance(database);
  await sleep(ms);
  const update = `UPDATE account SET balance = ${balance + 1}, token = ${fencingToken}`;
  await database.query(protection === 'column' ? `${update} WHERE token < ${fencingToken}` : update);
  if (protection !== 'column') return;
  const written = await database.query(`SELECT token FROM account WHERE token = ${fencingToken}`);
  if (written.length === 0) throw new Error('a later holder of the lock came first');
}

export async function readBalance(database: Database): Promise<number> {
  const [account] = await database.query('SELECT balance FROM account');
  return Number(account!['balance']);
}
