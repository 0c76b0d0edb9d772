import { execFileSync } from 'node:child_process';
import { chownSync, existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { PostgresBackend } from 'nestjs-locked/postgres';
import { Client } from 'pg';
import { type SharedBackend, type StartedServer } from './shared-backend.js';
import { startLocalServer, findServerUser } from './local-server.js';

const INSTALL_ADVICE = 'install PostgreSQL (Debian: apt-get install postgresql)';

const postgres: SharedBackend = {
  hasServer: true,
  start() {
    return startLocalPostgres(`${INSTALL_ADVICE}, or name one that runs with --url`);
  },
  connect(url) {
    const table = 'ticket_sale_locks';
    return new PostgresBackend({ url: String(url), table, createTable: true });
  },
};
export default postgres;

/** Starts a temporary PostgreSQL server. `advice` says what to do if it does not start. */
export function startLocalPostgres(advice = INSTALL_ADVICE): Promise<StartedServer> {
  return startLocalServer(advice, (port, folder) => {
    const user = findServerUser('postgres');
    if (user !== undefined) chownSync(folder, user.uid, user.gid);
    const data = join(folder, 'data');
    const init = ['-D', data, '-U', 'postgres', '-A', 'trust', '--no-sync', '--no-instructions'];
    execFileSync(findProgram('initdb'), init, { cwd: folder, stdio: 'ignore', ...user });
    const settings = { port, listen_addresses: '127.0.0.1', unix_socket_directories: '', fsync: 'off' };
    const url = `postgres://postgres@127.0.0.1:${port}/postgres`;
    return {
      address: url,
      command: findProgram('postgres'),
      args: ['-D', data, ...Object.entries(settings).flatMap(([name, value]) => ['-c', `${name}=${value}`])],
      user,
      ping: () => ping(url),
    };
  });
}

/** Returns the path of a program of PostgreSQL. Debian installs several versions side by side, outside of PATH. */
function findProgram(name: string): string {
  const root = '/usr/lib/postgresql';
  const versions = existsSync(root) ? readdirSync(root).map(Number).filter(Number.isInteger) : [];
  const paths = versions.toSorted((a, b) => b - a).map((version) => join(root, String(version), 'bin', name));
  return paths.find((path) => existsSync(path)) ?? name;
}

async function ping(connectionString: string): Promise<void> {
  const client = new Client({ connectionString, connectionTimeoutMillis: 1_000 });
  client.on('error', () => undefined);
  try {
    await client.connect();
    await client.query('SELECT 1');
  } finally {
    await client.end();
  }
}
