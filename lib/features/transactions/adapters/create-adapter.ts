import type { TransactionOptions, TransactionRunner } from '../../../core/api/lock-options.interface.js';
import { LockConfigError } from '../../../errors/lock-config.error.js';
import { formatValue } from '../../../errors/messages.js';
import { hasMethod, type OptionRules, validateOptions } from '../../../utils/validate-options.js';
import type { TransactionManager } from '../base-transaction-runner.js';
import type { SqlDialect } from '../fence.sql.js';
import { findDialect, qualifyFenceTable } from '../sql-dialects.js';
import { SQL_OPTION_RULES, type SqlClient, SqlTransactionRunner } from '../sql-transaction-runner.js';
import type { TransactionRouter } from '../transaction-router.js';
import { createHostTransactionManager } from './create-host-transaction-manager.js';
import type { OrmAdapterOptions } from './orm-adapter-options.interface.js';

/** A method of an ORM. Its parameters are left open, because they differ between the versions of the ORM. */
export type OrmMethod = (...args: never[]) => unknown;

/**
 * What differs between the ORMs. `Handle` is the ORM's object for an open transaction.
 *
 * @internal
 */
export interface Orm<Handle> {
  /** The name of the adapter function, for error messages. */
  readonly adapter: string;
  /** Returns the ORM's name for its kind of database. */
  readonly getDatabaseType: () => unknown;
  /** The schema that the ORM is configured for, if it is a string. */
  readonly schema?: unknown;
  /** Returns the size of the client's pool, 0 if it has no limit, or undefined if it cannot be read. */
  readonly readPoolSize?: () => unknown;
  /** Default: only `isolationLevel`. */
  readonly supportedOptions?: readonly (keyof TransactionOptions)[];
  /** Installs the hooks on the client unless it has them, and returns their router. */
  readonly hook: () => TransactionRouter<Handle>;
  /** Opens transactions without the `host` option. */
  readonly transactionManager: TransactionManager;
  readonly query: SqlClient<Handle>['query'];
}

/** @internal */
export const ADAPTER_OPTION_RULES: OptionRules<OrmAdapterOptions> = {
  host: [
    'the TransactionHost of @nestjs-cls/transactional',
    (value) => ['withTransaction', 'withoutTransaction', 'isTransactionActive'].every((name) => hasMethod(value, name)),
  ],
  ...SQL_OPTION_RULES,
};

/**
 * The size of a pool of `pg` or `mysql2` that has no such option.
 *
 * @internal
 */
export const DEFAULT_POOL_SIZE = 10;

/**
 * Hooks the client of an ORM, and creates the runner of its transactions.
 *
 * @internal
 */
export function createAdapter<Handle>(orm: Orm<Handle>, options: OrmAdapterOptions): TransactionRunner {
  validateOptions(options, ADAPTER_OPTION_RULES, `${orm.adapter}()`);
  const { host, dialect = detectDialect(orm), table, ...otherOptions } = options;
  const { adapter, schema, query, supportedOptions = ['isolationLevel'] } = orm;
  const router = orm.hook();
  const transactionManager = host === undefined ? orm.transactionManager : createHostTransactionManager(host, router);
  const getPoolSize = (): number | undefined => {
    // A size from the environment may be a string.
    const size = Number(options.poolSize ?? orm.readPoolSize?.() ?? NaN);
    return size >= 0 ? size || Infinity : undefined;
  };
  return new SqlTransactionRunner(
    {
      adapter: `${adapter}()`,
      router,
      transactionManager,
      dialect,
      query,
      supportedOptions,
      isHooked: true,
      getPoolSize,
    },
    { ...otherOptions, table: qualifyFenceTable(dialect, schema, table) },
  );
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

function detectDialect({ adapter, getDatabaseType }: Pick<Orm<unknown>, 'adapter' | 'getDatabaseType'>): SqlDialect {
  const type = getDatabaseType();
  const dialect = findDialect(type);
  if (dialect !== undefined) return dialect;
  throw new LockConfigError(
    `${adapter}() does not know this kind of database${typeof type === 'string' ? ` (${formatValue(type)})` : ''}. ` +
      "If it is PostgreSQL, MySQL, MariaDB or SQLite, set the option dialect to 'postgres', 'mysql' or 'sqlite'. " +
      'Other databases are not supported.',
  );
}
