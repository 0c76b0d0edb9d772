import type { OptionRule } from '../../utils/validate-options.js';
import type { SqlDialect } from './fence.types.js';
import { DEFAULT_TABLE } from './statements.js';

/** @internal */
export const DIALECT_RULE: OptionRule = [
  "'postgres', 'mysql' or 'sqlite'",
  (value) => value === 'postgres' || value === 'mysql' || value === 'sqlite',
];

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
 * Returns the dialect for an ORM's name of a database, or undefined if the name is unknown.
 *
 * @internal
 */
export function findDialect(databaseType: unknown): SqlDialect | undefined {
  return DIALECTS.get(databaseType);
}

/**
 * Puts the table of fencing tokens into the ORM's schema on PostgreSQL, unless its name has a schema.
 *
 * @internal
 */
export function qualifyFenceTable(dialect: SqlDialect, schema: unknown, table = DEFAULT_TABLE): string {
  const needsSchema = dialect === 'postgres' && typeof schema === 'string' && schema !== '' && !table.includes('.');
  return needsSchema ? `"${schema.replaceAll('"', '""')}".${table}` : table;
}

/**
 * Replaces the numbered parameters of PostgreSQL with question marks, for ORMs that use those for all databases.
 *
 * @internal
 */
export function replaceNumberedParameters(sql: string): string {
  return sql.replaceAll(/\$\d+/g, '?');
}
