import { createHash } from 'node:crypto';
import { DEFAULT_LOCK_TABLE } from '../../core/contract/default-namespaces.js';
import { buildRevokeAnonymousAccessSql } from '../../utils/revoke-anonymous-access.js';
import { type OptionRule, validateOptions } from '../../utils/validate-options.js';

/**
 * Every version is greater than this number, which is a time in the year 2001 in microseconds. A sequence that returns
 * a smaller number is new or was restarted, and must be initialized before it is used.
 *
 * @internal
 */
export const VERSION_FLOOR = 10 ** 15;

/** The server's time in microseconds. */
const CLOCK_SQL = '(extract(epoch FROM clock_timestamp()) * 1000000)::bigint';

/**
 * The name of the table is limited to 49 characters, because the longer names of the sequence and the index must fit
 * into 63 bytes.
 *
 * @internal
 */
export const TABLE_RULE: OptionRule = [
  'a name of up to 49 letters, digits and _, with or without a schema',
  (value) => typeof value === 'string' && /^([A-Za-z_]\w{0,62}\.)?[A-Za-z_]\w{0,48}$/.test(value),
];

/**
 * The quoted names of the table, its sequence and its index, and the name of its notification channel.
 *
 * @internal
 */
export type ObjectNames = Readonly<Record<'name' | 'sequence' | 'index' | 'channel', string>>;

/**
 * Returns the SQL that creates the table of a `PostgresBackend`, for use in a migration. The SQL is idempotent.
 *
 * The SQL also creates the sequence that provides the versions, and sets a new sequence to the server's time. So
 * fencing tokens keep increasing even if the table or the sequence is dropped and created again. Finally, it revokes
 * the privileges of PUBLIC and of the roles `anon`, `anonymous`, `authenticated` and `web_anon` on both.
 *
 * @param table The same value as the backend's `table` option, with the schema of the URL if that has one. Default:
 * `'nestjs_locked'`.
 * @throws LockConfigError if the table name is invalid.
 */
export function postgresTableSql(table?: string): string {
  const names = resolveObjectNames(table);
  const { name, sequence, index } = names;
  return [
    `CREATE SEQUENCE IF NOT EXISTS ${sequence} AS bigint MAXVALUE ${Number.MAX_SAFE_INTEGER} CACHE 1;`,
    `CREATE TABLE IF NOT EXISTS ${name} (key bytea PRIMARY KEY, value bytea NOT NULL, version bigint NOT NULL,`,
    '  written_at timestamptz NOT NULL DEFAULT clock_timestamp(), expires_at timestamptz);',
    `CREATE INDEX IF NOT EXISTS ${index} ON ${name} (expires_at);`,
    buildInitializeSequenceSql(names),
    buildRevokeAnonymousAccessSql(name, sequence),
  ].join('\n');
}

/**
 * Returns a statement that sets a new or restarted sequence to the server's time in microseconds. That time is greater
 * than all earlier versions, because the earlier sequence also started at a time, and a table gets far fewer than a
 * million writes per second. In case the clock was set back, the sequence is never set below the version of a row that
 * still exists.
 *
 * The advisory lock lets only the first of several concurrent statements set the sequence. A delayed second one would
 * set it back.
 *
 * @internal
 */
export function buildInitializeSequenceSql({ name, sequence }: ObjectNames): string {
  return [
    `SELECT setval('${sequence}', greatest(`,
    `    ${CLOCK_SQL}, (SELECT max(version) FROM ${name})))`,
    `  FROM ${buildSchemaLockSql(name)}`,
    `  WHERE nextval('${sequence}') <= ${VERSION_FLOOR};`,
  ].join('\n');
}

/**
 * Returns a statement that raises the sequence to the server's time if it is more than a second behind. The tokens of
 * most other backends follow the clock, so a fence that has stored one of them would otherwise refuse ours forever.
 *
 * The advisory lock keeps concurrent statements apart, and the clock is read once, under that lock. Writes do not take
 * the lock. To overtake the new value, they would have to draw a million versions between `nextval` and `setval`.
 *
 * @internal
 */
export function buildCatchUpSequenceSql({ name, sequence }: ObjectNames): string {
  return `SELECT setval('${sequence}', micros)
    FROM (SELECT ${CLOCK_SQL} AS micros FROM ${buildSchemaLockSql(name)}) AS clock
    WHERE nextval('${sequence}') < micros - 1000000`;
}

/**
 * Returns an SQL expression that takes the advisory lock for creating or initializing a table and its sequence.
 *
 * @internal
 */
export function buildSchemaLockSql(table: string): string {
  return `pg_advisory_xact_lock(hashtextextended('nestjs-locked ${table}', 0))`;
}

/**
 * Returns the names of the database objects for the option `table`.
 *
 * @internal
 */
export function resolveObjectNames(table = DEFAULT_LOCK_TABLE): ObjectNames {
  validateOptions({ table }, { table: TABLE_RULE }, 'PostgresBackend');
  // The names of the table and the sequence always include the schema, because connections with different search paths
  // would otherwise use different tables.
  const [schema, tableName] = table.includes('.') ? table.split('.') : ['public', table];
  return {
    name: `"${schema}"."${tableName}"`,
    sequence: `"${schema}"."${tableName}_version"`,
    index: `"${tableName}_expiry"`,
    // A channel belongs to no schema, and its name has no room for both the schema and the table.
    channel: `nestjs-locked:${createHash('sha256').update(`${schema}.${tableName}`).digest('hex').slice(0, 32)}`,
  };
}
