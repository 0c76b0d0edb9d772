import { LockConfigError } from '../../errors/lock-config.error.js';
import type { PostgresPool } from './postgres-pool.js';
import {
  buildCatchUpSequenceSql,
  buildInitializeSequenceSql,
  type ObjectNames,
  VERSION_FLOOR,
} from './postgres.schema.js';

/** The result of the statement that inspects the catalog. A boolean is the text `true` or `false`. */
interface Inspection {
  readonly fingerprint: string;
  /** The index of the first requirement that is not met. */
  readonly unmet: string | null;
  readonly is_initialized: string | null;
  readonly may_update: string;
}

/** An SQL condition on the rows `t`, `s` (both of pg_class) and `q` (pg_sequence), and the message if it is not met. */
type Requirement = readonly [conditionSql: string, message: string];

/**
 * Returns an SQL expression that changes whenever the table or the sequence is created again, the sequence is altered,
 * or the table becomes unlogged. PostgreSQL stores the relation in a new file in each of these cases, and looking up
 * the number of that file is cheap enough for every write.
 */
export function buildFingerprintSql({ name, sequence }: ObjectNames): string {
  return `concat(pg_relation_filenode('${name}'), ' ', pg_relation_filenode('${sequence}'))`;
}

/**
 * Verifies that the table and the sequence have the properties that mutual exclusion and fencing tokens depend on,
 * because a migration tool or an ORM may have created them. Initializes the sequence if it is new or was restarted,
 * and otherwise lets it catch up with the clock, if the role may update it.
 *
 * @returns The value of `buildFingerprintSql` for the objects that were verified.
 * @throws LockConfigError if a property is missing, or if the role may not initialize the sequence.
 */
export async function verifySchema(pool: PostgresPool, names: ObjectNames): Promise<string> {
  const { name, sequence } = names;
  const requirements = listRequirements(names);
  const text = `SELECT concat(t.relfilenode, ' ', s.relfilenode) AS fingerprint,
      CASE ${requirements.map(([condition], index) => `WHEN (${condition}) IS NOT TRUE THEN '${index}'`).join(' ')} END
        AS unmet,
      (pg_sequence_last_value(q.seqrelid) > ${VERSION_FLOOR})::text AS is_initialized,
      has_sequence_privilege(q.seqrelid, 'UPDATE')::text AS may_update
    FROM pg_class AS t, pg_class AS s LEFT JOIN pg_sequence AS q ON q.seqrelid = s.oid
    WHERE t.oid = '${name}'::regclass AND s.oid = '${sequence}'::regclass`;
  const [inspection] = (await pool.run<{ readonly rows: readonly Inspection[] }>({ text, values: [] })).rows;
  if (inspection === undefined) throw new Error(`the table ${name} or its sequence is being replaced`);
  const unmet = requirements.find((_, index) => inspection.unmet === String(index));
  if (unmet !== undefined) throw new LockConfigError(`postgres: ${unmet[1]}`);
  const isInitialized = inspection.is_initialized === 'true';
  if (inspection.may_update === 'true') {
    const buildSql = isInitialized ? buildCatchUpSequenceSql : buildInitializeSequenceSql;
    await pool.run({ text: buildSql(names), values: [] });
  } else if (!isInitialized) {
    throw new LockConfigError(
      `postgres: the sequence ${sequence} is new or was restarted, so it would repeat old fencing tokens. ` +
        'Run postgresTableSql() in a migration, or grant the privileges listed in ' +
        'nestjs-locked/docs/backends/postgres.md#permissions',
    );
  }
  return inspection.fingerprint;
}

function listRequirements({ name, sequence }: ObjectNames): readonly Requirement[] {
  const recreateTable = 'Drop it while no lock is held, and run postgresTableSql() in a migration';
  const recreateSequence = 'Drop it, and run postgresTableSql() in a migration';
  return [
    [
      // A timestamp without a time zone, or a rounded one, would let a lease expire early.
      `t.relkind = 'r' AND (SELECT count(*) FROM pg_attribute WHERE attrelid = t.oid AND attnotnull
        AND attname || ' ' || format_type(atttypid, nullif(atttypmod, 6))
          IN ('key bytea', 'value bytea', 'version bigint', 'written_at timestamp with time zone')) = 4
        AND EXISTS (SELECT FROM pg_attribute WHERE attrelid = t.oid AND attname = 'expires_at'
          AND atttypid = 'timestamptz'::regtype)`,
      `the table was not made for locks: ${name} must be an ordinary table with the columns key bytea, value bytea, ` +
        'version bigint and written_at timestamptz, all NOT NULL, and expires_at timestamptz. Create it with ' +
        'postgresTableSql(), or set another name with the option table, and --table in the CLI',
    ],
    [
      `EXISTS (SELECT FROM pg_index JOIN pg_attribute ON attrelid = indrelid AND attnum = indkey[0]
        WHERE indrelid = t.oid AND attname = 'key' AND indnkeyatts = 1 AND indisunique AND indimmediate AND indisvalid
          AND indpred IS NULL)`,
      `the table ${name} needs a primary key on the column key that is not deferrable. ${recreateTable}`,
    ],
    [
      `t.relpersistence = 'p'`,
      `the table ${name} is unlogged, so a crash or a failover would remove held locks. ` +
        `Run ALTER TABLE ${name} SET LOGGED`,
    ],
    [
      // A cache gives each connection its own range of numbers. A larger increment could overtake the clock, and a
      // high start value would hide a restart.
      `s.relpersistence = 'p' AND q.seqcache = 1 AND q.seqincrement = 1 AND NOT q.seqcycle
        AND q.seqstart <= ${VERSION_FLOOR} AND q.seqmax >= ${Number.MAX_SAFE_INTEGER}`,
      `the sequence ${sequence} may repeat or lower fencing tokens. It must be a logged bigint sequence with ` +
        `START 1, INCREMENT 1, CACHE 1, NO CYCLE and a MAXVALUE of at least ${Number.MAX_SAFE_INTEGER}. ` +
        recreateSequence,
    ],
    [
      `coalesce(pg_sequence_last_value(q.seqrelid), 0) < ${Number.MAX_SAFE_INTEGER}`,
      `the sequence ${sequence} was set to a number that is too large for fencing tokens. ${recreateSequence}`,
    ],
  ];
}
