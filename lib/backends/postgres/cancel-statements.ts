import pg, { type Client, type Connection, type Pool, type PoolClient, type PoolConfig } from 'pg';
import { awaitBackgroundCallback } from '../cas/utils/sql-pool.js';

/** The members of a client that are missing from the types of pg. The clients of `pg.native` do not have them. */
interface ClientInternals {
  readonly processID?: number;
  readonly secretKey?: number;
  readonly connection?: Connection & { startup?(): void; cancel?(processID?: number, secretKey?: number): void };
}

/** After a restart or a failover, a process id may belong to another user, or to a process of the server itself. */
const ACTIVE_SESSIONS_SQL = `SELECT pid::text FROM pg_stat_activity
  WHERE pid = ANY ($1::bigint[]) AND pid <> pg_backend_pid() AND state <> 'idle'
    AND backend_type = 'client backend' AND usename = session_user`;

/**
 * Cancels the statements of the clients, and returns those clients whose statements were still running after that.
 * Opens one extra connection at a time, outside the pool, because the pool may have no free connection.
 */
export async function cancelStatements(
  pool: Pool,
  clients: readonly PoolClient[],
  timeoutMs: number,
): Promise<readonly PoolClient[]> {
  const getPid = (client: PoolClient): number | undefined => (client as ClientInternals).processID;
  for (const client of clients) await sendCancelRequest(pool, client, timeoutMs);
  const activePids = await findActivePids(pool, clients.map(getPid), timeoutMs);
  const running = clients.filter((client) => activePids.includes(getPid(client) ?? NaN));
  // Behind a pooler, no statement is found, because the process ids are made up. A pooler also ignores a cancel request
  // for a statement that still waits in its queue. `findActivePids` waited in the same queue, so the statements have
  // reached the server by now, and a second request cancels them.
  for (const client of clients) if (!running.includes(client)) await sendCancelRequest(pool, client, timeoutMs);
  return running;
}

/** Sends a cancel request. The request contains the secret key of the session, so it cannot affect another session. */
async function sendCancelRequest(pool: Pool, target: PoolClient, timeoutMs: number): Promise<void> {
  const { processID, secretKey } = target as ClientInternals;
  const client = createClient(pool);
  const { connection } = client as ClientInternals;
  if (connection === undefined) return;
  // Let the client open the socket and negotiate TLS, and then send the request in place of the login.
  connection.startup = () => connection.cancel?.(processID, secretKey);
  try {
    await awaitBackgroundCallback((callback) => {
      // The server closes the connection without a response, which the client reports as an error.
      client.connect(() => callback());
      unrefConnection(client);
    }, timeoutMs);
  } finally {
    destroyConnection(client);
  }
}

async function findActivePids(pool: Pool, pids: readonly unknown[], timeoutMs: number): Promise<readonly number[]> {
  const client = createClient(pool);
  try {
    await awaitBackgroundCallback((callback) => {
      client.connect(callback);
      unrefConnection(client);
    }, timeoutMs);
    const { rows } = await awaitBackgroundCallback<{ readonly rows: readonly { readonly pid: string }[] }>(
      (callback) => client.query(ACTIVE_SESSIONS_SQL, [pids], callback),
      timeoutMs,
    );
    return rows.map(({ pid }) => Number(pid));
  } finally {
    void client.end();
    destroyConnection(client);
  }
}

/** Creates a client with the class and the settings of the pool's clients. */
function createClient(pool: Pool): Client {
  const { Client = pg.Client } = pool as Pool & { readonly Client?: new (config: PoolConfig) => Client };
  return new Client(pool.options).on('error', () => undefined);
}

/** Closes the socket of a client without waiting for the server. */
function destroyConnection(client: Client): void {
  (client as Partial<Client>).connection?.stream.destroy();
}

/** Lets the process exit while the connection is open. The timer of a waiting caller still keeps the process alive. */
export function unrefConnection(client: Client | PoolClient): void {
  // `unref` is missing from the types of pg, and does not exist before pg 8.7.
  (client as typeof client & { unref?(): void }).unref?.();
}
