import { execFileSync } from 'node:child_process';
import { chownSync } from 'node:fs';
import { join } from 'node:path';
import { createConnection } from 'mysql2/promise';
import { MysqlBackend } from 'nestjs-locked/mysql';
import { type SharedBackend, type StartedServer } from './shared-backend.js';
import { startLocalServer, findServerUser } from './local-server.js';

const INSTALL_ADVICE = 'install MariaDB (Debian: apt-get install mariadb-server)';

const mysql: SharedBackend = {
  hasServer: true,
  start() {
    return startLocalMariaDb(`${INSTALL_ADVICE}, or name one that runs with --url`);
  },
  connect(url) {
    return new MysqlBackend({ url: String(url), table: 'ticket_sale_locks', createTable: true });
  },
};
export default mysql;

/** Starts a temporary MariaDB server. `advice` says what to do if it does not start. */
export function startLocalMariaDb(advice = INSTALL_ADVICE): Promise<StartedServer> {
  return startLocalServer(advice, async (port, folder) => {
    const user = findServerUser('mysql');
    if (user !== undefined) chownSync(folder, user.uid, user.gid);
    // At its start, MariaDB deletes the temporary tables in its tmpdir, even those of another server.
    const common = ['--no-defaults', `--datadir=${join(folder, 'data')}`, `--tmpdir=${folder}`];
    const install = [...common, '--auth-root-authentication-method=normal'];
    execFileSync('mariadb-install-db', install, { cwd: folder, stdio: 'ignore', ...user });
    const server = `mysql://root@127.0.0.1:${port}/`;
    const ping = async (): Promise<void> => {
      const connection = await createConnection(server);
      await connection.query('CREATE DATABASE IF NOT EXISTS test');
      await connection.end();
    };
    const socket = `--socket=${join(folder, 's')}`;
    const args = [...common, `--port=${port}`, '--bind-address=127.0.0.1', socket];
    return { address: `${server}test`, command: '/usr/sbin/mariadbd', args, user, signal: 'SIGTERM', ping };
  });
}
