import type { IsolationLevel } from '../../core/api/lock-options.interface.js';
import { ISOLATION_LEVELS } from '../../core/api/options.js';
import type { SqlDialect } from './fence.sql.js';

/** The remedy for code that has a transaction of its own. Running that code outside of the lock would lose updates. */
const USE_LOCK_ALONE =
  'Remove transaction: true, so that the lock alone protects this code, and call fence() in its transaction if a ' +
  'lost lock matters.';

/**
 * What a transaction cannot do. Each text continues the sentence `The transaction of lock "key" `.
 *
 * @internal
 */
export const REFUSALS = {
  rolledBack:
    'was rolled back, so it refuses the queries of all work that its method has started. Await work that belongs to ' +
    'the call. Start a timer or a poller in withoutTransaction(), or give it a lock with transaction: true and ' +
    'without reentrant: true. If this is another request, a shared socket or queue, such as a ClientProxy, was opened ' +
    'in that method: open it at startup or in withoutTransaction().',
  lateAfterCommit:
    'was rolled back, so a later callback of afterCommit() is dropped. If that code does not belong to the call, ' +
    'start it in withoutTransaction().',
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
  suspendedTimeout:
    'was rolled back, because a query in withoutTransaction() has waited too long, probably for a connection or a ' +
    'row that such a transaction holds. Run that query before or after the locked call.',
  poolExhausted:
    'has no connection for a query in withoutTransaction(), because locked transactions have taken the whole pool. ' +
    'Enlarge the pool, or run that query before the locked call, in a catch around it, or in afterCommit().',
  unknownPoolSize:
    'cannot run a query in withoutTransaction(), because the size of the connection pool is unknown. Set the option ' +
    'poolSize of the adapter to that size, or run that query before or after the locked call.',
  cannotUndo:
    'was rolled back, because a write of several statements, an inner transaction or a reentrant call failed, and ' +
    'its writes could not be undone separately. Let that error pass.',
  independent: `cannot start another transaction inside itself, as the propagation REQUIRES_NEW would. ${USE_LOCK_ALONE}`,
  otherConnection:
    'cannot include a query that belongs to another transaction or connection. Remove the outer transaction, and ' +
    'use the injected client. Or remove transaction: true, and acquire the lock before the outer transaction begins.',
  manual: `cannot include a transaction that is begun manually. ${USE_LOCK_ALONE}`,
  stream: 'cannot stream rows, because all other queries would wait for the stream. Read the rows in pages.',
  connection: `cannot hand out its connection for a stream, connection() or startTransaction(). ${USE_LOCK_ALONE}`,
  bulkOperation: 'cannot include initializeOrderedBulkOp() or initializeUnorderedBulkOp(). Use bulkWrite().',
  noConnection: 'cannot run code outside of itself, because SQLite has only one connection. Use afterCommit().',
} as const;

/**
 * Comments, strings and quoted names. Only MySQL has backslash escapes, and only PostgreSQL has dollar quotes. MySQL
 * runs the text of a comment that begins with `!` or `M!`, so only the start of such a comment is matched.
 */
const MYSQL_LITERALS =
  /\/\*M?!\d*|\/\*[^]*?\*\/|(?:--\s|#).*|'[^'\\]*(?:\\[^][^'\\]*)*'|"[^"\\]*(?:\\[^][^"\\]*)*"|`[^`]*`/g;
const STANDARD_LITERALS =
  /\/\*[^]*?\*\/|--.*|\bE'[^'\\]*(?:\\[^][^'\\]*)*'|'[^']*'|"[^"]*"|(\$(?:[a-z_]\w*)?\$)[^]*?\1/gi;
const TRANSACTION_START = /(?:^|;)\s*(?:begin(?!\s+not\b)|start\s+transaction)\b/i;
const TRANSACTION_END = /(?:^|;)\s*(?:commit|abort|prepare\s+transaction|rollback(?!(?:\s+\w+)?\s+to\b))\b|^\s*end\b/i;
/** The statements that never commit in MySQL. Triggers and stored functions may not commit, but procedures may. */
const MYSQL_NEVER_COMMITS = new RegExp(
  '^(?:select|insert|update|delete|replace|with|values|table|do|show|describe|desc|explain|use|signal|' +
    String.raw`savepoint|release|rollback|load\s+(?:data|xml)|(?:create(?:\s+or\s+replace)?|drop)\s+temporary|` +
    String.raw`set(?!\s+(?:password|statement|default\s+role)\b|[^]*\bautocommit\b))\b`,
  'i',
);

/** MySQL is missing, because many servers replace its default of REPEATABLE READ. */
const DEFAULT_LEVELS: Partial<Record<SqlDialect, IsolationLevel>> = {
  postgres: 'READ COMMITTED',
  sqlite: 'SERIALIZABLE',
};

/**
 * Returns why SQL may not run in a fenced transaction, or undefined if it may. It reads the first words of each
 * statement.
 *
 * @internal
 */
export function checkStatement(sql: string, dialect: SqlDialect | undefined): string | undefined {
  const code = sql.replaceAll(dialect === 'mysql' ? MYSQL_LITERALS : STANDARD_LITERALS, ' ');
  if (TRANSACTION_START.test(code)) return REFUSALS.manual;
  if (TRANSACTION_END.test(code)) return REFUSALS.endedByCode;
  if (dialect !== 'mysql') return undefined;
  const statements = code.split(';').map((statement) => statement.replace(/^[^a-z]*/i, ''));
  const refused = statements.find((statement) => statement !== '' && !MYSQL_NEVER_COMMITS.test(statement));
  if (refused === undefined) return undefined;
  const command = refused.replace(/\W[^]*/, '').toUpperCase();
  return `cannot include this ${command} statement, because MySQL could commit in it. ${USE_LOCK_ALONE}`;
}

/**
 * Returns why code that asks for one isolation level may not run in a transaction with another, or undefined if it may.
 * Both levels are in the spelling of an ORM. REPEATABLE READ does not replace READ COMMITTED, because code that locks a
 * row and then reads would get old data.
 *
 * @param actual The level of the transaction, or undefined if it has the default level of the database.
 * @internal
 */
export function checkIsolationLevel(
  requested: unknown,
  actual: unknown,
  dialect: SqlDialect | undefined,
): string | undefined {
  const level = parseIsolationLevel(requested);
  const actualLevel = actual === undefined ? dialect && DEFAULT_LEVELS[dialect] : parseIsolationLevel(actual);
  if (actualLevel === level || actualLevel === 'SERIALIZABLE') return undefined;
  return (
    `cannot change to the isolation level ${level}, which an inner transaction asks for. ` +
    `Set transaction: { isolationLevel: '${level}' } where the lock is requested.`
  );
}

function parseIsolationLevel(value: unknown): IsolationLevel {
  const letters = String(value).replaceAll(' ', '').toUpperCase();
  return ISOLATION_LEVELS.find((level) => level.replace(' ', '') === letters) ?? 'READ COMMITTED';
}
