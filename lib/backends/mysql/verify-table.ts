import { LockConfigError } from '../../errors/lock-config.error.js';
import type { MysqlPool } from './mysql-pool.js';

/** A property of the table that safety depends on. */
interface Requirement {
  /** The view of `information_schema` that describes the property. */
  readonly view: 'tables' | 'columns' | 'statistics';
  /** An aggregate over the table's rows in that view, which is true if the requirement is met. */
  readonly condition: string;
  readonly problem: string;
}

const REQUIREMENTS: readonly Requirement[] = [
  // Other engines have no row locks, cannot undo a statement, or lose their rows in a restart.
  { view: 'tables', condition: `MAX(engine = 'InnoDB')`, problem: 'its engine is not InnoDB' },
  // Without this key, two processes could both insert a row. With another one, two lock keys could share a row.
  {
    view: 'statistics',
    condition: `SUM(non_unique = 0) = 1
      AND MAX(index_name = 'PRIMARY' AND column_name = 'lock_key' AND sub_part IS NULL)`,
    problem: 'lock_key is not its primary key and its only unique key',
  },
  // Other types ignore case or trailing spaces, or pad the key. A server that is not strict truncates long values.
  {
    view: 'columns',
    condition: `MAX(column_name = 'lock_key' AND data_type = 'varbinary' AND character_maximum_length >= 1024)`,
    problem: 'lock_key is not a varbinary(1024)',
  },
  {
    view: 'columns',
    condition: `MAX(column_name = 'value' AND data_type IN ('mediumblob', 'longblob') AND is_nullable = 'YES')`,
    problem: 'value is not a nullable mediumblob',
  },
  {
    view: 'columns',
    condition: `MAX(column_name = 'version' AND data_type = 'bigint')`,
    problem: 'version is not a bigint',
  },
  // A smaller type could store an earlier time, and a default would let the version floor expire.
  {
    view: 'columns',
    condition: `MAX(column_name = 'expires_at' AND data_type = 'bigint' AND is_nullable = 'YES'
      AND COALESCE(CAST(column_default AS CHAR), 'NULL') = 'NULL')`,
    problem: 'expires_at is not a nullable bigint without a default',
  },
  // If this time were too early, other processes would consider a held lock expired.
  {
    view: 'columns',
    condition: `MAX(column_name = 'written_at' AND data_type = 'timestamp' AND datetime_precision = 6
      AND LOWER(CAST(column_default AS CHAR)) LIKE 'current_timestamp%' AND LOWER(extra) LIKE '%on update%')`,
    problem: 'written_at is not a timestamp(6) that is set on each insertion and update',
  },
];

/**
 * Checks with one statement that the lock table has the definition that safety depends on. An ORM or a migration may
 * have created it differently.
 *
 * @param table The quoted name of the table.
 * @throws LockConfigError if the table is missing or has another definition.
 */
export async function verifyTable(pool: MysqlPool, table: string): Promise<void> {
  const [name, database = null] = table.replaceAll('`', '').split('.').toReversed();
  const checks = REQUIREMENTS.map(
    ({ view, condition }, index) => `(SELECT IF(${condition}, 'yes', 'no') FROM information_schema.${view}
      WHERE table_schema = ${database === null ? 'DATABASE()' : `'${database}'`}
      AND table_name = '${name}') AS met_${index}`,
  );
  // The last subquery makes the statement fail if the table is missing, so that the pool can create it. It also
  // fails on a server that is too old to skip locked rows.
  const text = `SELECT ${checks.join(', ')},
    (SELECT COUNT(COALESCE(lock_key, value, version, written_at)) FROM ${table} WHERE FALSE
      FOR UPDATE SKIP LOCKED) AS probe`;
  const [row] = await pool.run<readonly Record<string, unknown>[]>({ text, values: [] });
  const problems = REQUIREMENTS.filter((_, index) => row?.[`met_${index}`] !== 'yes').map(({ problem }) => problem);
  if (problems.length === 0) return;
  throw new LockConfigError(
    `mysql: the table ${table} cannot keep locks safely: ${problems.join(', and ')}. ` +
      'Drop it, create it with the SQL of mysqlTableSql(), and exclude it from the schema of your ORM',
  );
}
