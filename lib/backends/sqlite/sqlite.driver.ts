import { LockConfigError } from '../../errors/lock-config.error.js';

type SqlValue = number | string | Uint8Array | null;

/** A prepared statement of either driver. */
export interface SqliteStatement<Row = unknown> {
  run(...values: SqlValue[]): unknown;
  get(...values: SqlValue[]): Row | undefined;
  all(...values: SqlValue[]): Row[];
}

/** The API that `node:sqlite` and `better-sqlite3` have in common. All calls are synchronous. */
export interface SqliteDatabase {
  exec(sql: string): unknown;
  prepare(sql: string): SqliteStatement;
  close(): unknown;
}

/** Opens the database file at `path`, and creates it if it does not exist. */
export type OpenSqlite = (path: string) => SqliteDatabase;

type DatabaseClass = new (path: string) => SqliteDatabase;

/**
 * The result of `loadSqlite`. It is cached because a store may reopen its file between two tests, and Jest does not
 * allow an import at that time.
 */
let cachedOpen: OpenSqlite | undefined;

/**
 * Loads an SQLite driver, and returns a function that opens a file with it. Uses `node:sqlite` if this version of Node
 * has it, and the package `better-sqlite3` otherwise.
 *
 * @throws LockConfigError if neither driver can be used.
 */
export async function loadSqlite(): Promise<OpenSqlite> {
  return (cachedOpen ??= loadBuiltInDriver() ?? (await loadInstalledDriver()));
}

/**
 * Loads `node:sqlite`, or returns undefined if it is not available. Uses `getBuiltinModule` instead of an import,
 * because bundlers and older versions of Node do not know this module.
 */
function loadBuiltInDriver(): OpenSqlite | undefined {
  const { DatabaseSync } = (process.getBuiltinModule('node:sqlite') ?? {}) as { readonly DatabaseSync?: DatabaseClass };
  return DatabaseSync && ((path) => new DatabaseSync(path));
}

async function loadInstalledDriver(): Promise<OpenSqlite> {
  // The import must be inside a `try` block, or esbuild fails to bundle an application that lacks the package.
  try {
    // @ts-expect-error The package is optional, and has no types of its own.
    const exported = (await import(/* webpackIgnore: true */ 'better-sqlite3')) as { readonly default?: unknown };
    // When compiled to CommonJS, the import may return the package's export directly, without a `default` property.
    const Database = (exported.default ?? exported) as DatabaseClass;
    assertNodeApiSupported(Database);
    // Open a database now to detect a broken build, because the package loads its native code on first use.
    new Database(':memory:').close();
    return (path) => new Database(path);
  } catch (cause) {
    if (cause instanceof LockConfigError) throw cause;
    const [problem] = (cause as Error).message.split('\n');
    throw new LockConfigError(
      `SqliteBackend: use Node 22.13 or later, or install and build the package better-sqlite3. (${problem})`,
      undefined,
      { cause },
    );
  }
}

/**
 * Checks that this version of Node can run the installed `better-sqlite3`. Version 13 of the package crashes the
 * process unless Node supports Node-API 10. Version 13 is recognized by its new method `explain`.
 *
 * @throws LockConfigError if the versions are incompatible.
 */
export function assertNodeApiSupported(
  Database: { readonly prototype: object },
  nodeApiVersion = Number(process.versions['napi']),
): void {
  if (nodeApiVersion >= 10 || !('explain' in Database.prototype)) return;
  throw new LockConfigError(
    `SqliteBackend: better-sqlite3 13 needs Node 22.14 or later, and this is Node ${process.versions.node}. Update Node, or ` +
      'run npm install better-sqlite3@12.',
  );
}
