import { randomUUID } from 'node:crypto';
import { INTERNALS } from '../../core/api/internals.js';
import { INTERNAL_KEY_PREFIX } from '../../core/api/keys.js';
import type { Lock } from '../../core/api/lock.interface.js';
import type { LockBackend } from '../../core/contract/lock-backend.interface.js';
import type { RecordStore } from '../../core/contract/record-store.interface.js';
import type { LockManager } from '../../core/lock-manager.js';
import { LockConfigError } from '../../errors/lock-config.error.js';
import type { SqlTransaction } from '../transactions/fence.types.js';
import type { Target } from './open-backend.js';

export interface CheckResult {
  readonly name: string;
  readonly result: 'passed' | 'note' | 'warning' | 'failed';
  /** What is wrong, and the remedy. It may come from a driver, so it must be redacted before it is printed. */
  readonly message?: string;
  /** Whether the check failed because the server did not respond. */
  readonly isUnreachable?: boolean;
}

interface SqlConnection {
  readonly query: SqlTransaction['query'];
  end(): Promise<void>;
}

/** How long the record of a check remains if the command is killed before it has deleted the record. */
const RECORD_TTL_MS = 60_000;

/**
 * Uses the backend as an application does, so that the backend verifies the server, the permissions and the table. The
 * checks use a key and a record of their own, and remove both.
 *
 * @throws LockConfigError if `fenceTable` is set for a backend other than PostgreSQL and MySQL.
 */
export async function runChecks(
  { backend }: Target,
  locks: LockManager,
  { url, fenceTable }: { readonly url: string; readonly fenceTable?: string | undefined },
): Promise<CheckResult[]> {
  const id = randomUUID();
  const key = `${INTERNAL_KEY_PREFIX}check:${id}`;
  const runLocked = <T>(body: (lock: Lock) => Promise<T>): Promise<T> => locks[INTERNALS].run(key, {}, body);
  const { name: dialect, records } = backend;

  const checks = new Map<string, () => Promise<unknown>>();
  if (backend.verify !== undefined) checks.set('permissions', async () => backend.verify?.());
  checks.set('locks', async () => {
    const getToken = (): Promise<bigint> => runLocked(async (lock) => lock.fencingToken);
    if ((await getToken()) >= (await getToken())) {
      throw new Error('The fencing token did not increase. Check that all requests reach the same primary server.');
    }
  });
  checks.set('listing', () => locks.list({ prefix: id }).next());
  if (records !== undefined) checks.set('records', () => checkRecords(records, `checks/${id}`));
  if (fenceTable !== undefined) {
    if (dialect !== 'postgres' && dialect !== 'mysql') {
      throw new LockConfigError('--fence-table needs the URL of a PostgreSQL, MySQL or MariaDB database.');
    }
    checks.set('fence table', () => runLocked((lock) => checkFenceTable(lock, dialect, url.trim(), fenceTable)));
  }

  try {
    await backend.inspect(key);
  } catch (error) {
    // All other checks would fail for the same reason.
    return [{ ...toFailure('connection', error), isUnreachable: !(error instanceof LockConfigError) }];
  }
  const results: CheckResult[] = [{ name: 'connection', result: 'passed' }];
  for (const [name, check] of checks) {
    try {
      await check();
      results.push({ name, result: 'passed' });
    } catch (error) {
      results.push(toFailure(name, error));
    }
  }
  return backend.warnings === undefined ? results : [...results, ...checkSettings(backend, results)];
}

async function checkRecords(records: RecordStore, name: string): Promise<void> {
  const written = await records.write(name, { value: '', ttlMs: RECORD_TTL_MS }, undefined);
  // A request that the backend has repeated conflicts with its own first attempt.
  const version = written.ok ? written.version : written.current?.version;
  try {
    for await (const record of records.list(name)) if (record.name === name) return;
    throw new Error(
      'A record was not found after it was written. Check that all requests reach the same primary server.',
    );
  } finally {
    await records.write(name, undefined, version);
  }
}

/** Fences a transaction, which verifies the table, and rolls the transaction back. */
async function checkFenceTable(lock: Lock, dialect: 'postgres' | 'mysql', url: string, table: string): Promise<void> {
  const { fence } = await import('../transactions/fence.js');
  const { query, end } = await (dialect === 'postgres' ? connectToPostgres(url) : connectToMysql(url));
  try {
    await query('BEGIN', []);
    await fence({ dialect, query }, { lock, table });
    await query('ROLLBACK', []);
  } finally {
    await end();
  }
}

async function connectToPostgres(connectionString: string): Promise<SqlConnection> {
  const { default: pg } = await import('pg');
  const client = new pg.Client({ connectionString });
  // A lost connection also fails the statement.
  await client.on('error', () => undefined).connect();
  return { query: (sql, values) => client.query(sql, values), end: () => client.end() };
}

async function connectToMysql(uri: string): Promise<SqlConnection> {
  const { default: mysql } = await import('mysql2');
  const connection = mysql
    .createConnection({ uri })
    .on('error', () => undefined)
    .promise();
  return { query: (sql, values) => connection.query(sql, values), end: () => connection.end() };
}

/** Returns a result for each warning and note of the backend, except for those that repeat a failed check. */
function checkSettings({ warnings = [], notes = [] }: LockBackend, results: readonly CheckResult[]): CheckResult[] {
  const name = 'server settings';
  const unreported = warnings.filter((warning) => !results.some(({ message }) => message && warning.includes(message)));
  const findings = [
    ...unreported.map((message) => ({ name, result: 'warning', message }) as const),
    ...notes.map((message) => ({ name, result: 'note', message }) as const),
  ];
  return findings.length === 0 ? [{ name, result: 'passed' }] : findings;
}

function toFailure(name: string, error: unknown): CheckResult {
  return { name, result: 'failed', message: error instanceof Error ? error.message : String(error) };
}
