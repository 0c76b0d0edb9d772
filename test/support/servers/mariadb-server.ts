import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { createConnection, type RowDataPacket } from 'mysql2/promise';
import { requireProgram } from '../../../tools/requirements.mjs';
import { findFreePort } from './free-port.js';
import { createInitialData } from './initial-data.js';
import { getAccountIds } from './postgres-server.js';
import { type ServerCommand, TestServer, startWithRetry } from './test-server.js';

/** Each server gets a copy of this file, which has 96 MB by default. */
const SMALL_LOG = '--innodb-log-file-size=16M';

/**
 * Starts a MariaDB server on a free loopback port, with a user `root` without a password and a database `test`.
 *
 * @param extraArgs Further command-line options of the server.
 */
export function startMariaDb(extraArgs: readonly string[] = []): Promise<MariaDbServer> {
  return startWithRetry(async () => new MariaDbServer(await findFreePort(), extraArgs));
}

export class MariaDbServer extends TestServer {
  readonly url: string;
  private readonly data = join(this.folder, 'data');
  /** A server that starts deletes all temporary tables in its `tmpdir`, which crashes another server that uses them. */
  private readonly ownTmpdir = `--tmpdir=${this.folder}`;

  constructor(
    readonly port: number,
    private readonly extraArgs: readonly string[],
  ) {
    // MariaDB refuses to run as root.
    super('mariadb', process.getuid?.() === 0 ? getAccountIds('mysql') : undefined);
    this.url = `mysql://root@127.0.0.1:${port}/test`;
    const options = ['--no-defaults', `--datadir=${this.data}`, '--auth-root-authentication-method=normal', SMALL_LOG];
    createInitialData(this.data, requireProgram('mariadbd'), () => {
      execFileSync('mariadb-install-db', [...options, this.ownTmpdir], {
        cwd: this.folder,
        stdio: 'pipe',
        ...this.user,
      });
    });
  }

  protected command(): ServerCommand {
    const { data, port } = this;
    const args = [
      ...['--no-defaults', `--datadir=${data}`, `--port=${port}`, '--bind-address=127.0.0.1', '--skip-name-resolve'],
      ...[`--socket=${join(this.folder, 'socket')}`, `--pid-file=${join(this.folder, 'pid')}`, this.ownTmpdir],
      // The data need not survive a crash of the machine.
      ...['--innodb-flush-log-at-trx-commit=2', '--innodb-buffer-pool-size=32M', SMALL_LOG],
      ...this.extraArgs,
    ];
    const isReady = async (): Promise<boolean> => {
      const connection = await createConnection(this.url.replace(/test$/, ''));
      try {
        await connection.query('CREATE DATABASE IF NOT EXISTS test');
        const [rows] = await connection.query<RowDataPacket[]>('SELECT @@datadir AS folder');
        return rows[0]!['folder'] === `${data}/`;
      } finally {
        await connection.end();
      }
    };
    return { command: requireProgram('mariadbd'), args, isReady };
  }
}
