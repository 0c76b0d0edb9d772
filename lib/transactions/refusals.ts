import type { IsolationLevel } from '../core/api/lock-options.interface.js';
import { ISOLATION_LEVELS } from '../core/api/options.js';
import type { SqlDialect } from './fence.sql.js';

/**
 * What a transaction cannot do. Each text continues the sentence `The transaction of lock "key" `.
 *
 * @internal
 */
export const REFUSALS = {
  rolledBack:
    'was rolled back, so it refuses the queries of work that its method has left running. ' +
    'Start such work in afterCommit(), or in withoutTransaction() if it must continue after a failure.',
  ended:
    'has ended, but the code still uses its transaction object. Await all work of the method, or use afterCommit().',
  endedByCode:
    'cannot be committed or rolled back by the locked code. Return to commit it, or throw an error to roll it back.',
  concurrent: 'cannot run two inner transactions at the same time. Await each of them before you start the next one.',
  stillOpen: 'was rolled back, because an inner transaction was still open when the code around it ended. Await it.',
  waitsForItself:
    'was rolled back, because a query waited for an inner transaction that made no progress. ' +
    'Do not let an inner transaction wait for a query that was started outside of it.',
  listenerTimeout:
    'stayed open without a query for too long, so the waiting query of an event listener was not sent. ' +
    'Emit the event in afterCommit(), or with emitAsync() if the method waits for the listener.',
  cannotUndo:
    'was rolled back, because an inner transaction or a reentrant call failed, and its writes could not be undone ' +
    'separately. Let that error pass.',
  independent:
    'cannot start an independent transaction inside itself, such as one with the propagation REQUIRES_NEW. ' +
    'Call that code in afterCommit() or withoutTransaction().',
  otherConnection:
    'cannot include a query that belongs to another transaction or connection. ' +
    'Use the injected client, or call that code in withoutTransaction().',
  manual:
    'cannot include a transaction that is begun manually with this ORM. ' +
    'Use the transaction method that takes a callback, or call that code in withoutTransaction().',
  stream:
    'cannot stream rows, because all other queries would wait for the stream. ' +
    'Read the rows in pages, or open the stream in withoutTransaction().',
  connection:
    'cannot hand out its connection for a stream, connection() or startTransaction(). ' +
    'Use transaction().execute(), read the rows in pages, or call that code in withoutTransaction().',
  sharedClear:
    'cannot clear its EntityManager, which a helper with @CreateRequestContext() shares with its caller. ' +
    'Use em.fork() in the helper, or remove the call of clear().',
  noConnection:
    'cannot run code outside of itself, because no other connection can become free: the ORM has only one ' +
    'connection, or all others wait in the same way. Use afterCommit(), or a larger pool.',
} as const;

/** Comments, strings and quoted names. Only MySQL has backslash escapes, and only PostgreSQL has dollar quotes. */
const MYSQL_LITERALS = /\/\*[^]*?\*\/|(?:--|#).*|'[^'\\]*(?:\\[^][^'\\]*)*'|"[^"\\]*(?:\\[^][^"\\]*)*"|`[^`]*`/g;
const STANDARD_LITERALS =
  /\/\*[^]*?\*\/|--.*|\bE'[^'\\]*(?:\\[^][^'\\]*)*'|'[^']*'|"[^"]*"|(\$(?:[a-z_]\w*)?\$)[^]*?\1/gi;
const TRANSACTION_CONTROL =
  /(?:^|;)\s*(?:begin(?!\s+not\b)|start\s+transaction|commit|abort|rollback(?!(?:\s+\w+)?\s+to\b))\b|^\s*end\b/i;
const IMPLICIT_COMMIT =
  /(?:^|;)\s*((?:create|drop)(?!\s+temporary\b)|alter|rename|truncate|grant|revoke|flush|optimize|repair|(?:analyze|lock)\s+tables?)\b/i;

/**
 * Returns why SQL may not run in a fenced transaction, or undefined if it may. It reads the first words of each
 * statement.
 *
 * @internal
 */
export function checkStatement(sql: string, dialect: SqlDialect | undefined): string | undefined {
  const statement = sql.replaceAll(dialect === 'mysql' ? MYSQL_LITERALS : STANDARD_LITERALS, ' ');
  if (TRANSACTION_CONTROL.test(statement)) return REFUSALS.endedByCode;
  const command = dialect === 'mysql' ? IMPLICIT_COMMIT.exec(statement)?.[1] : undefined;
  if (command === undefined) return undefined;
  return `cannot include ${command.toUpperCase()}, because MySQL would commit. Run the statement in afterCommit().`;
}

/**
 * Returns why code that asks for one isolation level may not run in a transaction with another, or undefined if it may.
 * Both levels are in the spelling of an ORM. A transaction without a level counts as READ COMMITTED.
 *
 * @internal
 */
export function checkIsolationLevel(requested: unknown, actual: unknown): string | undefined {
  const level = parseIsolationLevel(requested);
  if (ISOLATION_LEVELS.indexOf(level) <= ISOLATION_LEVELS.indexOf(parseIsolationLevel(actual))) return undefined;
  return (
    `cannot change to the isolation level ${level}, which an inner transaction asks for. ` +
    `Set transaction: { isolationLevel: '${level}' } where the lock is requested.`
  );
}

function parseIsolationLevel(value: unknown): IsolationLevel {
  const letters = String(value).replaceAll(' ', '').toUpperCase();
  return ISOLATION_LEVELS.find((level) => level.replace(' ', '') === letters) ?? 'READ COMMITTED';
}
