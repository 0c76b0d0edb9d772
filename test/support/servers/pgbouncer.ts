import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import pg from 'pg';
import { requireProgram } from '../../../tools/requirements.mjs';
import { findFreePort } from './free-port.js';
import { getAccountIds, type PostgresServer } from './postgres-server.js';
import { type ServerCommand, TestServer, startWithRetry } from './test-server.js';

/**
 * Starts PgBouncer in front of the server. It runs each transaction on one of `connections` connections to the server.
 */
export function startPgbouncer(server: PostgresServer, connections: number): Promise<Pgbouncer> {
  return startWithRetry(async () => new Pgbouncer(await findFreePort(), server, connections));
}

export class Pgbouncer extends TestServer {
  readonly url: string;

  constructor(
    readonly port: number,
    private readonly server: PostgresServer,
    connections: number,
  ) {
    // PgBouncer refuses to run as root.
    super('pgbouncer', process.getuid?.() === 0 ? getAccountIds('postgres') : undefined);
    this.url = `postgres://postgres@127.0.0.1:${port}/postgres`;
    const lines = [
      '[databases]',
      `postgres = host=127.0.0.1 port=${server.port} user=postgres`,
      '[pgbouncer]',
      'listen_addr = 127.0.0.1',
      `listen_port = ${port}`,
      'unix_socket_dir =',
      'auth_type = any',
      'pool_mode = transaction',
      `default_pool_size = ${connections}`,
      'max_client_conn = 200',
      'admin_users = postgres',
      'application_name_add_host = 0',
    ];
    writeFileSync(join(this.folder, 'pgbouncer.ini'), `${lines.join('\n')}\n`);
  }

  protected command(): ServerCommand {
    return {
      command: requireProgram('pgbouncer'),
      args: [join(this.folder, 'pgbouncer.ini')],
      isReady: () => this.isReady(),
    };
  }

  private async isReady(): Promise<boolean> {
    const client = new pg.Client({ connectionString: this.url, connectionTimeoutMillis: 5_000 });
    client.on('error', () => undefined);
    await client.connect();
    try {
      // Another PostgreSQL server may have taken the port.
      const { rows } = await client.query<{ port: number }>('SELECT inet_server_port() AS port');
      return rows[0]!.port === this.server.port;
    } finally {
      await client.end();
    }
  }
}
