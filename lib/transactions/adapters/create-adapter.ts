import { assertKnownOptions, hasMethod } from '../../core/utils/validate-options.js';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { formatValue } from '../../errors/messages.js';
import { assertOption } from '../base-transaction-runner.js';
import type { SqlDialect } from '../fence.sql.js';
import { FencedTransactions } from '../fenced-transactions.js';
import type { AdapterOptions, TransactionHostLike } from './adapter-options.interface.js';
import { addTransactionSource, type TransactionSource } from './current-transaction.js';
import { TransactionScope } from './transaction-scope.js';

/** A method of an ORM. Its parameters are left open, because they differ between the versions of the ORM. */
export type OrmMethod = (...args: never[]) => unknown;

/**
 * Opens the transactions of one client, and knows in which one the calling code runs.
 *
 * @internal
 */
export interface TransactionContext {
  readonly source: TransactionSource;
  /** Runs `body` in a new transaction. */
  readonly run: <T>(body: () => Promise<T>) => Promise<T>;
}

/**
 * What differs between the ORMs. `Executor` is what a client and its transactions have in common.
 *
 * @internal
 */
export interface Orm<Executor> {
  /** The name of the adapter function, for error messages. */
  readonly adapter: string;
  readonly client: Executor & object;
  /** Returns the ORM's name for its kind of database. */
  readonly getDatabaseType: () => unknown;
  /** Returns the context that is used without the `host` option. */
  readonly createContext: () => TransactionContext;
  /** Runs a statement through the open transaction, or through the client if none is open. */
  readonly query: (executor: Executor, sql: string, values: string[]) => Promise<unknown>;
}

const KNOWN_OPTIONS: Record<keyof AdapterOptions, true> = {
  host: true,
  dialect: true,
  table: true,
  retries: true,
  createTable: true,
  insideTransaction: true,
};

/** The names that the ORMs have for the supported databases. */
const DIALECTS = new Map<unknown, SqlDialect>([
  ['postgres', 'postgres'],
  ['postgresql', 'postgres'],
  ['mysql', 'mysql'],
  ['mariadb', 'mysql'],
  ['sqlite', 'sqlite'],
  ['sqlite3', 'sqlite'],
  ['better-sqlite3', 'sqlite'],
]);

/**
 * Creates the FencedTransactions for an ORM, and makes its transactions available through `currentTransaction`.
 *
 * @internal
 */
export function createAdapter<Executor>(orm: Orm<Executor>, options: AdapterOptions): FencedTransactions {
  assertKnownOptions(options, KNOWN_OPTIONS);
  const { host, dialect = detectDialect(orm), ...otherOptions } = options;
  const { source, run } = host === undefined ? orm.createContext() : createHostContext(host);
  // Without this check, the fence would run outside the transaction, where it succeeds and protects nothing.
  const assertOpen = (): void => {
    if (source.current !== undefined) return;
    throw new LockConfigError(
      `${orm.adapter}() asked for a transaction, but its client is not in one. Check that transactions are enabled, ` +
        'and pass the client that the application injects.',
    );
  };
  const transactions = new FencedTransactions({
    ...otherOptions,
    dialect,
    run: (body) =>
      run(async () => {
        assertOpen();
        return body();
      }),
    // A host does not declare the type of its transactions, but they are those of the same ORM.
    query: (sql, values) => orm.query((source.current as Executor | undefined) ?? orm.client, sql, values),
    isActive: () => source.current !== undefined,
  });
  addTransactionSource(orm.client, source);
  return transactions;
}

/**
 * Returns the context for an ORM that passes a transaction to the callback of `target[method]`.
 *
 * @internal
 */
export function createCallbackContext<Method extends string>(
  target: Record<Method, <T>(body: () => Promise<T>) => Promise<T>>,
  method: Method,
): TransactionContext {
  return {
    source: TransactionScope.of(target, (scope) => scope.track(target, method)),
    run: async (body) => target[method](body),
  };
}

/**
 * Checks that an adapter got the client of its ORM, which is recognized by these methods.
 *
 * @param expected The start of the error message, which says what the adapter needs.
 * @internal
 */
export function assertClient<Client>(
  client: unknown,
  methods: readonly (keyof Client & string)[],
  expected: string,
): asserts client is Client {
  const missing = methods.find((method) => !hasMethod(client, method));
  // The message does not show the value, because it could contain the password of the database.
  if (missing !== undefined) throw new LockConfigError(`${expected}, but its argument has no method ${missing}.`);
}

/**
 * Replaces the numbered parameters of PostgreSQL with question marks, for ORMs that use those for all databases.
 *
 * @internal
 */
export function replaceNumberedParameters(sql: string): string {
  return sql.replaceAll(/\$\d+/g, '?');
}

/**
 * Returns the context in which the `TransactionHost` of `@nestjs-cls/transactional` opens the transactions.
 *
 * @internal
 */
export function createHostContext(host: TransactionHostLike): TransactionContext {
  const isHost = hasMethod(host, 'withTransaction') && hasMethod(host, 'isTransactionActive');
  assertOption('host', isHost, 'the TransactionHost of @nestjs-cls/transactional');
  return {
    source: {
      get current() {
        return host.isTransactionActive() ? host.tx : undefined;
      },
    },
    run: (body) => host.withTransaction(body),
  };
}

function detectDialect({ adapter, getDatabaseType }: Pick<Orm<unknown>, 'adapter' | 'getDatabaseType'>): SqlDialect {
  const type = getDatabaseType();
  const dialect = DIALECTS.get(type);
  if (dialect !== undefined) return dialect;
  throw new LockConfigError(
    `${adapter}() does not know this kind of database${typeof type === 'string' ? ` (${formatValue(type)})` : ''}. ` +
      "If it is PostgreSQL, MySQL, MariaDB or SQLite, set the option dialect to 'postgres', 'mysql' or 'sqlite'. " +
      'Other databases are not supported.',
  );
}
