import { LockConfigError } from '../../errors/lock-config.error.js';
import { quote } from '../../errors/messages.js';

/**
 * Returns the SQL that creates the table of a `PostgresBackend`, for use in a migration. The SQL is idempotent.
 *
 * The SQL also creates the sequence that provides the versions. The table does not own that sequence, so fencing tokens
 * keep increasing even if the table is dropped and created again.
 *
 * @param table The same value as the backend's `table` option. Default: `'nestjs_locks'`.
 * @throws LockConfigError if the table name is invalid.
 */
export function postgresTableSql(table?: string): string {
  const { name, sequence } = resolveObjectNames(table);
  return [
    `CREATE SEQUENCE IF NOT EXISTS ${sequence} AS bigint MAXVALUE ${Number.MAX_SAFE_INTEGER} CACHE 1;`,
    `CREATE TABLE IF NOT EXISTS ${name} (key bytea PRIMARY KEY, value bytea NOT NULL, version bigint NOT NULL,`,
    '  written_at timestamptz NOT NULL DEFAULT clock_timestamp());',
  ].join('\n');
}

/**
 * Returns the quoted names of the table and its sequence, and the name of its notification channel.
 *
 * @internal
 */
export function resolveObjectNames(table = 'nestjs_locks'): Readonly<Record<'name' | 'sequence' | 'channel', string>> {
  // The table name is limited to 51 characters, because the longer names of the sequence and the channel must fit into
  // 63 bytes. The names of the table and the sequence always include the schema, because connections with different
  // search paths would otherwise use different tables.
  const [, schema = 'public', tableName] = /^(?:([A-Za-z_]\w{0,62})\.)?([A-Za-z_]\w{0,50})$/.exec(String(table)) ?? [];
  if (tableName === undefined) {
    throw new LockConfigError(
      'PostgresBackend: table must have up to 51 letters, digits and _, with or without a schema, ' +
        `not ${quote(String(table))}`,
    );
  }
  return {
    name: `"${schema}"."${tableName}"`,
    sequence: `"${schema}"."${tableName}_version"`,
    channel: `nestjs-lock:${tableName}`,
  };
}
