import { LockConfigError } from '../../errors/lock-config.error.js';
import { quote } from '../../errors/messages.js';

/**
 * Returns the SQL that creates the table of a `MysqlBackend`, for a migration. It changes nothing if it runs again. `table`
 * is the option of the store. Default: `'nestjs_locks'`.
 *
 * @throws LockConfigError if the name is not valid.
 */
export function mysqlTableSql(table?: string): string {
  const columns = [
    'lock_key varbinary(1024) NOT NULL PRIMARY KEY, value mediumblob, version bigint unsigned NOT NULL',
    'written_at timestamp(6) NOT NULL DEFAULT CURRENT_TIMESTAMP(6) ON UPDATE CURRENT_TIMESTAMP(6)',
  ];
  return `CREATE TABLE IF NOT EXISTS ${nameOf(table)} (${columns.join(', ')}) ENGINE=InnoDB;`;
}

/** Returns the name of the table as a statement needs it. */
export function nameOf(table = 'nestjs_locks'): string {
  if (!/^([A-Za-z_]\w{0,62}\.)?[A-Za-z_]\w{0,62}$/.test(String(table))) {
    throw new LockConfigError(
      `MysqlBackend: table must have up to 63 letters, digits and _, with or without a database, not ${quote(String(table))}`,
    );
  }
  return `\`${table.replace('.', '`.`')}\``;
}
