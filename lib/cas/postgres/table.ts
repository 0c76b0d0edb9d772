import { LockConfigError, quote } from '../../core/errors.js';
import type { Version } from '../store-contract.js';

export interface Statement {
  /** The name under which a server may keep its plan. */
  readonly name?: string;
  readonly text: string;
  readonly values: unknown[];
}

export interface Insertion {
  readonly key: string;
  readonly value: Uint8Array;
}

export interface Deletion {
  readonly key: string;
  readonly expected: Version;
}

/** The place of the key of a row among those in $1, from 1 on. */
const PLACE = 'array_position($1::bytea[], key)::text AS place, version::text AS version';

/**
 * Returns the SQL that creates the table of a `PostgresStore`, for a migration. It changes nothing if it runs again.
 * `table` is the option of the store. Default: `'nestjs_locks'`.
 *
 * The versions come from a sequence that does not belong to the table. So fencing tokens go on rising after the table
 * is dropped and created again.
 *
 * @throws LockConfigError if the name is not valid.
 */
export function postgresTableSql(table?: string): string {
  return new PostgresTable(table).definition;
}

/**
 * The statements for one table. Each is a transaction of its own.
 *
 * **The versions of a key must rise in the order of its writes.** An insertion takes its version from the sequence
 * before it writes the row. If another insertion and a deletion came in between, the late row would have a smaller
 * version than the deleted one. So insertions and deletions of a key take turns, by an advisory lock. An update needs
 * no turn, because it takes its version after it has found the row with the expected one.
 */
export class PostgresTable {
  /** Channel of the notifications. */
  readonly channel: string;
  readonly definition: string;
  private readonly name: string;
  private readonly nextVersion: string;

  constructor(table = 'nestjs_locks') {
    // 51 characters, because the names of the sequence and the channel are longer, and must not exceed 63 bytes. The
    // schema is always given, because connections with different search paths would use different tables.
    const [, schema = 'public', own] = /^(?:([A-Za-z_]\w{0,62})\.)?([A-Za-z_]\w{0,50})$/.exec(String(table)) ?? [];
    if (own === undefined) {
      throw new LockConfigError(
        `PostgresStore: table must have up to 51 letters, digits and _, with or without a schema, not ${quote(String(table))}`,
      );
    }
    const sequence = `"${schema}"."${own}_version"`;
    this.channel = `nestjs-lock:${own}`;
    this.name = `"${schema}"."${own}"`;
    this.nextVersion = `nextval('${sequence}')`;
    this.definition = [
      `CREATE SEQUENCE IF NOT EXISTS ${sequence} AS bigint MAXVALUE ${Number.MAX_SAFE_INTEGER} CACHE 1;`,
      `CREATE TABLE IF NOT EXISTS ${this.name} (key bytea PRIMARY KEY, value bytea NOT NULL, version bigint NOT NULL,`,
      '  written_at timestamptz NOT NULL DEFAULT clock_timestamp());',
    ].join('\n');
  }

  /** In turns, because concurrent CREATE … IF NOT EXISTS statements fail. */
  create(): Statement {
    return { text: `SELECT pg_advisory_xact_lock(${this.turnOf(`''`)});\n${this.definition}`, values: [] };
  }

  read(key: string): Statement {
    const age = '(extract(epoch FROM clock_timestamp() - written_at) * 1000)::text AS age';
    const text = `SELECT version::text AS version, encode(value, 'base64') AS value, ${age} FROM ${this.name} WHERE key = $1`;
    return { name: 'read', text, values: [bytesOf(key)] };
  }

  /** Returns up to `limit` keys with the prefix, in order, beginning after the key `after`. */
  list(prefix: string, after: Uint8Array, limit: number): Statement {
    const text = `SELECT encode(key, 'base64') AS value FROM ${this.name}
      WHERE key >= $1 AND key > $2 AND substring(key FOR octet_length($1::bytea)) = $1 ORDER BY key LIMIT $3`;
    return { text, values: [bytesOf(prefix), after, limit] };
  }

  /** Returns the place of each key that was written, from 1 on, beside its version. */
  insert(writes: readonly Insertion[], withinMs: number): Statement {
    const text = `INSERT INTO ${this.name} (key, value, version) SELECT key, value, ${this.nextVersion}
      FROM unnest($1::bytea[], $2::bytea[]) AS given (key, value) WHERE ${this.allTurns(withinMs)}
      ON CONFLICT (key) DO NOTHING RETURNING ${PLACE}`;
    return { name: 'insert', text, values: [writes.map(({ key }) => bytesOf(key)), writes.map(({ value }) => value)] };
  }

  /** The same for keys that are deleted. */
  delete(writes: readonly Deletion[], withinMs: number): Statement {
    const text = `DELETE FROM ${this.name} WHERE key = ANY ($1::bytea[])
      AND version = ($2::bigint[])[array_position($1::bytea[], key)] AND ${this.allTurns(withinMs)} RETURNING ${PLACE}`;
    const versions = writes.map(({ expected }) => String(expected));
    return { name: 'delete', text, values: [writes.map(({ key }) => bytesOf(key)), versions] };
  }

  /** Returns the new version; no row after a conflict. */
  update(key: string, value: Uint8Array, expected: Version, notifies: boolean): Statement {
    const notification = notifies ? `, pg_notify('${this.channel}', encode($1, 'hex'))` : '';
    const text = `UPDATE ${this.name} SET value = $2, version = ${this.nextVersion}, written_at = clock_timestamp()
      WHERE key = $1 AND version = $3 RETURNING '1' AS place, version::text AS version${notification}`;
    const name = notifies ? 'update and notify' : 'update';
    return { name, text, values: [bytesOf(key), value, String(expected)] };
  }

  notify(payload: string): Statement {
    return { text: 'SELECT pg_notify($1, $2)', values: [this.channel, payload] };
  }

  /**
   * Waits for the turns of all keys in $1 before the first row is written, in an order that is the same for all
   * statements. If one takes too long, the statement fails, because its caller would have given up.
   */
  private allTurns(withinMs: number): string {
    return `(SELECT count(pg_advisory_xact_lock(turn)::text)
      FROM (SELECT ${this.turnOf('key')} AS turn, set_config('lock_timeout', '${Math.ceil(withinMs / 2)}', true)
        FROM unnest($1::bytea[]) AS key ORDER BY turn) AS ordered) > 0`;
  }

  /** Contains the table, because other tables and programs may use advisory locks in the same database. */
  private turnOf(key: string): string {
    return `hashtextextended('nestjs-locked ${this.name} ' || encode(${key}, 'hex'), 0)`;
  }
}

/** Returns the payload of the notifications for a key. */
export function topicOf(key: string): string {
  return bytesOf(key).toString('hex');
}

function bytesOf(text: string): Buffer {
  return Buffer.from(text);
}
