import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { createConnection, type RowDataPacket } from 'mysql2/promise';
import { installFromCondaForge } from '../../../tools/conda-forge.mjs';
import { MYSQL_VERSION } from '../../../tools/requirements.mjs';
import { findFreePort } from './free-port.js';
import { createInitialData } from './initial-data.js';
import { type ServerCommand, TestServer, startWithRetry } from './test-server.js';

/**
 * Starts MySQL on a free loopback port, with a user `root` without a password and a database `test`.
 *
 * @param version A version that conda-forge has.
 */
export function startMySql(version = MYSQL_VERSION): Promise<MySqlServer> {
  // Before MySQL 8, the server was in the same package as the client.
  const program = join(
    installFromCondaForge(version.startsWith('5.') ? 'mysql' : 'mysql-server', version),
    'bin/mysqld',
  );
  return startWithRetry(async () => new MySqlServer(await findFreePort(), program));
}

export class MySqlServer extends TestServer {
  readonly url: string;
  private readonly data = join(this.folder, 'data');
  private readonly options = [
    ...['--no-defaults', `--datadir=${this.data}`, '--skip-log-bin', '--performance-schema=OFF'],
    // A server that starts deletes all temporary tables in its `tmpdir`, even those of other servers.
    `--tmpdir=${this.folder}`,
    // The data need not survive a crash of the machine.
    ...['--innodb-flush-log-at-trx-commit=2', '--innodb-doublewrite=OFF'],
    // With the prefix `loose`, MySQL 5.7 ignores the options that it does not know.
    ...['--loose-innodb-redo-log-capacity=16M', '--loose-mysqlx=OFF'],
    // MySQL runs as root only if it is told to.
    ...(process.getuid?.() === 0 ? ['--user=root'] : []),
  ];

  constructor(
    readonly port: number,
    private readonly program: string,
  ) {
    super('mysql');
    this.url = `mysql://root@127.0.0.1:${port}/test`;
    createInitialData(this.data, program, () => {
      execFileSync(program, [...this.options, '--initialize-insecure'], { cwd: this.folder, stdio: 'pipe' });
    });
  }

  protected command(): ServerCommand {
    const args = [
      ...this.options,
      ...[`--port=${this.port}`, '--bind-address=127.0.0.1', `--socket=${join(this.folder, 'socket')}`],
    ];
    const isReady = async (): Promise<boolean> => {
      const connection = await createConnection(this.url.replace(/test$/, ''));
      try {
        await connection.query('CREATE DATABASE IF NOT EXISTS test');
        const [rows] = await connection.query<RowDataPacket[]>('SELECT @@datadir AS folder');
        return rows[0]!['folder'] === `${this.data}/`;
      } finally {
        await connection.end();
      }
    };
    return { command: this.program, args, isReady };
  }
}
