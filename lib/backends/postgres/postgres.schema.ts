import { LockConfigError } from '../../errors/lock-config.error.js';
import { quote } from '../../errors/messages.js';

/**
 * Returns the SQL that creates the table of a `PostgresBackend`, for a migration. It changes nothing if it runs again.
 * `table` is the option of the store. Default: `'nestjs_locks'`.
 *
 * The versions come from a sequence that does not belong to the table. So fencing tokens go on rising after the table
 * is dropped and created again.
 *
 * @throws LockConfigError if the name is not valid.
 */
export function postgresTableSql(table?: string): string {
  const { name, sequence } = namesOf(table);
  return [
    `CREATE SEQUENCE IF NOT EXISTS ${sequence} AS bigint MAXVALUE ${Number.MAX_SAFE_INTEGER} CACHE 1;`,
    `CREATE TABLE IF NOT EXISTS ${name} (key bytea PRIMARY KEY, value bytea NOT NULL, version bigint NOT NULL,`,
    '  written_at timestamptz NOT NULL DEFAULT clock_timestamp());',
  ].join('\n');
}

/** Returns the names of the table, of its sequence, and of the channel of its notifications. */
export function namesOf(table = 'nestjs_locks'): Readonly<Record<'name' | 'sequence' | 'channel', string>> {
  // 51 characters, because the names of the sequence and the channel are longer, and must not exceed 63 bytes. The
  // schema is always given, because connections with different search paths would use different tables.
  const [, schema = 'public', own] = /^(?:([A-Za-z_]\w{0,62})\.)?([A-Za-z_]\w{0,50})$/.exec(String(table)) ?? [];
  if (own === undefined) {
    throw new LockConfigError(
      `PostgresBackend: table must have up to 51 letters, digits and _, with or without a schema, not ${quote(String(table))}`,
    );
  }
  return { name: `"${schema}"."${own}"`, sequence: `"${schema}"."${own}_version"`, channel: `nestjs-lock:${own}` };
}
