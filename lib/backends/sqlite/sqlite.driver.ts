import { LockConfigError } from '../../errors/lock-config.error.js';

type Value = number | string | Uint8Array | null;

export interface SqliteStatement<Row = unknown> {
  run(...values: Value[]): unknown;
  get(...values: Value[]): Row | undefined;
  all(...values: Value[]): Row[];
}

/** The part that `node:sqlite` and `better-sqlite3` have in common. All calls are synchronous. */
export interface SqliteDatabase {
  exec(sql: string): unknown;
  prepare(sql: string): SqliteStatement;
  close(): unknown;
}

export type OpenSqlite = (path: string) => SqliteDatabase;

type Driver = new (path: string) => SqliteDatabase;

/** Kept, because jest refuses an import between two tests, where a store may have to open its file again. */
let loaded: OpenSqlite | undefined;

/**
 * Returns how to open a file: with `node:sqlite` if this Node has it, otherwise with the package `better-sqlite3`.
 * @throws LockConfigError if neither can be used.
 */
export async function loadSqlite(): Promise<OpenSqlite> {
  return (loaded ??= builtInDriver() ?? (await installedDriver()));
}

/** Without an import, because bundlers and older versions of Node do not know this module. */
function builtInDriver(): OpenSqlite | undefined {
  const { DatabaseSync } = (process.getBuiltinModule('node:sqlite') ?? {}) as { readonly DatabaseSync?: Driver };
  return DatabaseSync && ((path) => new DatabaseSync(path));
}

async function installedDriver(): Promise<OpenSqlite> {
  // In a `try` block, because esbuild does not demand the package then.
  try {
    // @ts-expect-error The package is optional, and has no types of its own.
    const exported = (await import(/* webpackIgnore: true */ 'better-sqlite3')) as { readonly default?: unknown };
    // Compilers to CommonJS may pass on what the package exports, without a namespace around it.
    const Database = (exported.default ?? exported) as Driver;
    checkNodeApi(Database);
    // The native code of the package is loaded with the first database.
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
 * Refuses `better-sqlite3` 13, the first version with `explain`, on a Node without Node-API 10. Its native code would crash the
 * process there.
 */
export function checkNodeApi(
  Database: { readonly prototype: object },
  nodeApi = Number(process.versions['napi']),
): void {
  if (nodeApi >= 10 || !('explain' in Database.prototype)) return;
  throw new LockConfigError(
    `SqliteBackend: better-sqlite3 13 needs Node 22.14 or later, and this is Node ${process.versions.node}. Update Node, or ` +
      'run npm install better-sqlite3@12.',
  );
}
