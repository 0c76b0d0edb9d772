import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import pg from 'pg';
import { requireProgram } from '../../../tools/requirements.mjs';
import { findFreePort } from './free-port.js';
import { createInitialData } from './initial-data.js';
import { type ServerCommand, TestServer, startWithRetry } from './test-server.js';

/** Starts a PostgreSQL server on a free loopback port, with a superuser and a database named `postgres`. */
export function startPostgres(
  settings: Readonly<Record<string, string | number>> = {},
  program = requireProgram('postgres'),
): Promise<PostgresServer> {
  return startWithRetry(async () => new PostgresServer(await findFreePort(), settings, program));
}

export class PostgresServer extends TestServer {
  readonly url: string;
  /** Connections for the queries of tests. */
  readonly admin: pg.Pool;

  constructor(
    readonly port: number,
    settings: Readonly<Record<string, string | number>>,
    private readonly program: string,
  ) {
    // PostgreSQL refuses to run as root.
    super('postgres', process.getuid?.() === 0 ? getAccountIds('postgres') : undefined);
    this.url = `postgres://postgres@127.0.0.1:${port}/postgres`;
    this.admin = this.pool({ application_name: 'admin', max: 3, idleTimeoutMillis: 0 });
    const data = join(this.folder, 'data');
    const options = ['-U', 'postgres', '-A', 'trust', '-E', 'UTF8', '--locale=C', '--no-sync'];
    createInitialData(data, this.program, () => {
      const initdb = join(dirname(this.program), 'initdb');
      execFileSync(initdb, ['-D', data, ...options], { cwd: this.folder, stdio: 'pipe', ...this.user });
    });
    const own = {
      port,
      listen_addresses: '127.0.0.1',
      unix_socket_directories: '',
      // The data need not survive a crash of the machine. If the process is killed, the kernel keeps its writes.
      fsync: 'off',
      max_connections: 200,
      // Some tests cause a deadlock. By default, the server looks for one only after a second.
      deadlock_timeout: '50ms',
      shared_buffers: '32MB',
      max_wal_senders: 0,
      wal_level: 'minimal',
    };
    const lines = Object.entries({ ...own, ...settings }).map(([name, value]) => `${name} = '${value}'\n`);
    writeFileSync(join(data, 'postgresql.conf'), lines.join(''));
    const access = [
      'host all "needs a password" 127.0.0.1/32 scram-sha-256\n',
      'host all "not welcome" 127.0.0.1/32 reject\n',
      'host all all 127.0.0.1/32 trust\n',
    ];
    writeFileSync(join(data, 'pg_hba.conf'), access.join(''));
  }

  /**
   * Returns a new pool. `config.application_name` is how the server names its connections. The caller ends the pool.
   */
  pool(config: pg.PoolConfig = {}): pg.Pool {
    const { port } = this;
    const pool = new pg.Pool({ host: '127.0.0.1', port, user: 'postgres', database: 'postgres', ...config });
    pool.on('error', () => undefined);
    return pool;
  }

  /** Returns how many connections have this name. */
  async connections(applicationName: string): Promise<number> {
    const sql = 'SELECT count(*)::int AS count FROM pg_stat_activity WHERE application_name = $1';
    const { rows } = await this.admin.query<{ count: number }>(sql, [applicationName]);
    return rows[0]!.count;
  }

  override async stop(): Promise<void> {
    await this.admin.end();
    // After SIGKILL, the shared memory of the server would stay allocated. macOS has only 32 such segments.
    this.resume();
    await this.kill('SIGQUIT');
    await super.stop();
  }

  protected command(): ServerCommand {
    const data = join(this.folder, 'data');
    // Uses a new connection, because those of the pool may still belong to a server that was killed.
    const isReady = async (): Promise<boolean> => {
      // Another program on the port may never answer.
      const fresh = this.pool({ max: 1, connectionTimeoutMillis: 5_000 });
      try {
        const { rows } = await fresh.query<{ data_directory: string }>('SHOW data_directory');
        return rows[0]!.data_directory === data;
      } finally {
        await fresh.end();
      }
    };
    // On macOS, the server does not start without a valid locale.
    return { command: this.program, args: ['-D', data], env: { LC_ALL: 'C' }, isReady };
  }
}

/** Returns the ids of a user account and its group. */
export function getAccountIds(name: string): { uid: number; gid: number } {
  const [, uid, gid] = new RegExp(`^${name}:[^:]*:(\\d+):(\\d+):`, 'm').exec(readFileSync('/etc/passwd', 'utf8')) ?? [];
  if (uid === undefined)
    throw new Error(`There is no user ${name}. "npm run setup" installs the server that creates it.`);
  return { uid: Number(uid), gid: Number(gid) };
}
