// Each function returns the SqlClient for an object of one ORM, and undefined for any other object. Its interface lists
// the public members that it uses. It recognizes the object by a value, because the mocks of a test have all methods.
import { hasMethod, isObject } from '../../../utils/validate-options.js';
import { hasMethods } from './has-methods.js';
import type { SqlDialect } from '../fence.types.js';
import { findDialect, replaceNumberedParameters } from '../sql-dialects.js';
import type { SqlClient } from './sql-client.interface.js';

interface TypeOrmDataSource {
  readonly options?: { readonly type?: unknown; readonly schema?: unknown };
}

interface TypeOrmQueryRunner {
  readonly isTransactionActive?: boolean;
  readonly isReleased?: boolean;
}

/** An `EntityManager`, a `QueryRunner` or a `DataSource`. */
interface TypeOrm extends TypeOrmDataSource, TypeOrmQueryRunner {
  readonly dataSource?: TypeOrmDataSource;
  /** The name of `dataSource` before TypeORM 1. */
  readonly connection?: TypeOrmDataSource;
  readonly queryRunner?: TypeOrmQueryRunner;
  query(sql: string, values: string[]): Promise<unknown>;
}

/** @internal */
export function recognizeTypeOrm(candidate: object): SqlClient | undefined {
  if (!hasMethods<TypeOrm>(candidate, 'query')) return undefined;
  const { type, schema } = (candidate.dataSource ?? candidate.connection ?? candidate).options ?? {};
  if (typeof type !== 'string') return undefined;
  return {
    expected: 'the EntityManager that transaction() passes to its callback, or a QueryRunner after startTransaction()',
    isInTransaction: () => (candidate.queryRunner ?? candidate).isTransactionActive === true,
    isStillOpen() {
      // If the connection is broken, the rollback fails, and the transaction stays marked as active.
      const { isTransactionActive, isReleased } = candidate.queryRunner ?? candidate;
      return isTransactionActive === true && isReleased !== true;
    },
    dialect: findDialect(type),
    schema,
    query: (sql, values) => candidate.query(sql, values),
  };
}

/** The client of Prisma 6 or 7, or one of its transactions. */
interface Prisma {
  readonly [Symbol.toStringTag]?: unknown;
  $queryRawUnsafe(sql: string, ...values: string[]): PromiseLike<unknown>;
}

/** @internal */
export function recognizePrisma(candidate: object): SqlClient | undefined {
  if (!hasMethods<Prisma>(candidate, '$queryRawUnsafe')) return undefined;
  if (candidate[Symbol.toStringTag] !== 'PrismaClient') return undefined;
  return {
    expected: 'the client that $transaction() passes to its callback',
    isInTransaction: () => !hasMethod(candidate, '$connect'),
    dialect: undefined,
    query: async (sql, values) => candidate.$queryRawUnsafe(sql, ...values),
  };
}

/** The client of `@prisma/orm-postgres`, or one of its transactions. */
interface Prisma8 {
  /** Only a transaction has this member. */
  readonly invalidated?: unknown;
  /** Only the client for PostgreSQL has this member. */
  readonly nativeEnums?: unknown;
  readonly raw?: {
    sql(strings: TemplateStringsArray, ...values: string[]): { returnsRow(codecs: object): { build(): unknown } };
  };
  query(plan: unknown): PromiseLike<unknown>;
}

/** The codecs of the columns that each statement for PostgreSQL returns. */
const PRISMA_8_CODECS = { lock_key: 'pg/text@1', digits: 'pg/text@1' };

/** @internal */
export function recognizePrisma8(candidate: object): SqlClient | undefined {
  if (!hasMethods<Prisma8>(candidate, 'query')) return undefined;
  const { nativeEnums, raw } = candidate;
  if (!isObject(nativeEnums) || typeof raw?.sql !== 'function') return undefined;
  const isOpen = (): boolean => candidate.invalidated === false;
  return {
    expected: 'the object that transaction() passes to its callback',
    isInTransaction: isOpen,
    isStillOpen: isOpen,
    dialect: 'postgres',
    async query(sql, values) {
      // Prisma binds values only in a tagged template. A statement uses each parameter once, and in their order.
      const strings = sql.split(/\$\d+/);
      const statement = raw.sql(Object.assign(strings, { raw: strings }), ...values);
      return candidate.query(statement.returnsRow(PRISMA_8_CODECS).build());
    },
  };
}

interface Drizzle {
  execute(sql: string): PromiseLike<unknown>;
}

/** The export `entityKind` of Drizzle, under which each of its classes has its name. */
const DRIZZLE_KIND = Symbol.for('drizzle:entityKind');
const DRIZZLE_DIALECTS = new Map<unknown, SqlDialect>([
  ['PgDatabase', 'postgres'],
  ['MySqlDatabase', 'mysql'],
]);

/** @internal */
export function recognizeDrizzle(candidate: object): SqlClient | undefined {
  const [dialect] = getClasses(candidate).flatMap(
    (type) => DRIZZLE_DIALECTS.get(Reflect.get(type, DRIZZLE_KIND)) ?? [],
  );
  if (dialect === undefined || !hasMethods<Drizzle>(candidate, 'execute')) return undefined;
  return {
    expected: 'the object that transaction() passes to its callback',
    isInTransaction: () => hasMethod(candidate, 'rollback'),
    dialect,
    query: async (sql, values) => candidate.execute(inlineValues(sql, values)),
  };
}

/**
 * Writes the values into the statement, because only Drizzle's own `sql` template can bind them. The values are tokens
 * and results of `encodeKey`, so none has a character that needs escaping.
 */
function inlineValues(sql: string, values: readonly string[]): string {
  if (values.some((value) => /['\\]/.test(value))) throw new Error('A value of the fence has not been encoded');
  let index = 0;
  return replaceNumberedParameters(sql).replaceAll('?', () => `'${values[index++]}'`);
}

interface Kysely {
  readonly isTransaction?: unknown;
  /** Only a stub returns nothing. */
  withoutPlugins(): Kysely | undefined;
  selectFrom(table: string): { selectAll(): KyselySelect };
  executeQuery(query: object): Promise<unknown>;
}

interface KyselySelect {
  limit(count: number): KyselySelect;
  compile(): { readonly sql: string };
}

/** How each dialect of Kysely writes one statement. */
const KYSELY_DIALECTS = new Map<string, SqlDialect>([
  ['select * from "a" limit $1', 'postgres'],
  ['select * from `a` limit ?', 'mysql'],
  ['select * from "a" limit ?', 'sqlite'],
]);

/** @internal */
export function recognizeKysely(candidate: object): SqlClient | undefined {
  if (!hasMethods<Kysely>(candidate, 'withoutPlugins', 'selectFrom', 'executeQuery')) return undefined;
  if (typeof candidate.isTransaction !== 'boolean') return undefined;
  const plain = candidate.withoutPlugins();
  if (plain === undefined) return undefined;
  // The statements are compiled, but not run. The second one shows the schema of `withSchema()`.
  const example = plain.selectFrom('a').selectAll().limit(1).compile();
  const qualified = candidate.selectFrom('a').selectAll().compile();
  return {
    expected: 'the object that transaction().execute() passes to its callback, or the result of startTransaction()',
    isInTransaction: () => candidate.isTransaction === true,
    dialect: KYSELY_DIALECTS.get(example.sql),
    schema: /^select \* from "([^"]+)"\."a"/.exec(qualified.sql)?.[1],
    query: (sql, parameters) => plain.executeQuery({ ...example, sql, parameters }),
  };
}

interface Knex {
  readonly client?: { readonly dialect?: unknown };
  readonly isTransaction?: boolean;
  isCompleted?(): boolean;
  raw(sql: string, values: string[]): PromiseLike<unknown>;
}

/** @internal */
export function recognizeKnex(candidate: object): SqlClient | undefined {
  if (!hasMethods<Knex>(candidate, 'raw') || typeof candidate.client?.dialect !== 'string') return undefined;
  const isOpen = (): boolean => candidate.isTransaction === true && !candidate.isCompleted?.();
  return {
    expected: 'the object that transaction() passes to its callback, or resolves to',
    isInTransaction: isOpen,
    isStillOpen: isOpen,
    dialect: findDialect(candidate.client.dialect),
    query: async (sql, values) => candidate.raw(replaceNumberedParameters(sql), values),
  };
}

interface MikroOrm {
  readonly config: { get(name: 'schema'): unknown };
  isInTransaction(): unknown;
  getTransactionContext(): unknown;
  getPlatform(): unknown;
  getConnection(type: 'write'): {
    execute(sql: string, values: string[], method: 'all', transaction: unknown): Promise<unknown>;
  };
}

/** @internal */
export function recognizeMikroOrm(candidate: object): SqlClient | undefined {
  if (!hasMethods<MikroOrm>(candidate, 'isInTransaction', 'getTransactionContext', 'getPlatform')) return undefined;
  const platform = candidate.getPlatform();
  if (!isObject(platform) || typeof candidate.isInTransaction() !== 'boolean') return undefined;
  // The platform is an instance of an exported class, such as `PostgreSqlPlatform`.
  const [dialect] = getClasses(platform).flatMap(
    ({ name }) => findDialect(name.replace(/Platform$/, '').toLowerCase()) ?? [],
  );
  return {
    expected: 'the EntityManager that transactional() passes to its callback, or one after begin()',
    isInTransaction: () => candidate.isInTransaction() === true,
    dialect,
    schema: candidate.config.get('schema'),
    query: (sql, values) =>
      candidate
        .getConnection('write')
        .execute(replaceNumberedParameters(sql), values, 'all', candidate.getTransactionContext()),
  };
}

/** Returns the class of an object, followed by its base classes. */
function getClasses(instance: object): Function[] {
  const classes: Function[] = [];
  let type: unknown = Object.getPrototypeOf(instance)?.constructor;
  for (; typeof type === 'function'; type = Object.getPrototypeOf(type)) classes.push(type);
  return classes;
}
