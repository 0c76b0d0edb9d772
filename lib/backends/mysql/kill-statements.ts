import { randomUUID } from 'node:crypto';
import type { Socket } from 'node:net';
import mysql, { type Connection, type ConnectionOptions, type Pool, type PoolConnection } from 'mysql2';
import { awaitBackgroundCallback } from '../cas/utils/sql-pool.js';

const RUNNING_STATEMENTS_SQL = `SELECT CAST(id AS CHAR), CAST(LEFT(info, 100) AS CHAR)
  FROM information_schema.processlist WHERE info LIKE '%/* nestjs-locked %'`;

/** The unique comment with which the statements of each connection begin. */
const tags = new WeakMap<PoolConnection, string>();

/**
 * Adds the connection's comment to a statement, so that `killStatements` can recognize it. The id of the connection
 * cannot be used: a proxy makes up its own ids, and after a restart or a failover, the id belongs to another client.
 */
export function tagStatement(connection: PoolConnection, sql: string): string {
  return `${getTag(connection)} ${sql}`;
}

/**
 * Kills the statements of the connections, and returns those connections whose statements were still running. Opens one
 * extra connection outside the pool, because the pool may have no free connection. A user needs no privilege to see and
 * kill its own statements.
 */
export async function killStatements(
  pool: Pool,
  connections: readonly PoolConnection[],
  timeoutMs: number,
): Promise<readonly PoolConnection[]> {
  const control = openConnection(pool);
  const query = <T>(sql: string): Promise<T> => {
    const options: mysql.QueryOptions = { sql, rowsAsArray: true, nestTables: false, typeCast: (_, next) => next() };
    return awaitBackgroundCallback<T>(
      (callback) => control.query(options, (error, result) => callback(error, result as T)),
      timeoutMs,
    );
  };
  try {
    const rows = await query<readonly (readonly [id: string, statement: string])[]>(RUNNING_STATEMENTS_SQL);
    const running: PoolConnection[] = [];
    for (const connection of connections) {
      const [id] = rows.find(([, statement]) => statement.includes(getTag(connection))) ?? [];
      if (id === undefined) continue;
      running.push(connection);
      // KILL CONNECTION would close the socket at once, even if the statement cannot be interrupted yet.
      await query(`KILL QUERY ${id}`);
    }
    return running;
  } finally {
    control.end(() => undefined);
    getSocket(control).destroy();
  }
}

/** Returns the parsed settings of the pool's connections. The property is missing from the types of mysql2. */
export function getConnectionConfig(pool: Pool): ConnectionOptions {
  return (pool.config as { readonly connectionConfig: ConnectionOptions }).connectionConfig;
}

/** Returns the socket of a connection. The `stream` property is missing from the types of mysql2. */
export function getSocket(connection: Connection): Socket {
  return (connection as unknown as { stream: Socket }).stream;
}

function getTag(connection: PoolConnection): string {
  const tag = tags.get(connection) ?? `/* nestjs-locked ${randomUUID()} */`;
  tags.set(connection, tag);
  return tag;
}

/** Opens a connection with the settings of the pool. Neither its socket nor a timer keeps the process alive. */
function openConnection(pool: Pool): Connection {
  const settings = getConnectionConfig(pool);
  const config: ConnectionOptions = Object.assign(Object.create(Object.getPrototypeOf(settings)), settings, {
    connectTimeout: 0,
  });
  // `createConnection` does not accept parsed settings, and the constructor is missing from the types of mysql2.
  const { Connection } = mysql as unknown as { Connection: new (options: { config: ConnectionOptions }) => Connection };
  const connection = new Connection({ config }).on('error', () => undefined);
  getSocket(connection).unref();
  return connection;
}
