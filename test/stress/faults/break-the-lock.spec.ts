import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { text } from 'node:stream/consumers';
import { expect, it } from '@jest/globals';
import { openDatabase } from '../../../demo/break-the-lock/open-database.js';
import { startMariaDb } from '../../support/servers/mariadb-server.js';
import { startPostgres } from '../../support/servers/postgres-server.js';

const LOADER = ['--disable-warning=ExperimentalWarning', '--import', './test/support/processes/typescript.mjs'];

it('npm run break-the-lock loses additions on both databases, and none with a fence', async () => {
  const [postgres, mariaDb] = await Promise.all([startPostgres(), startMariaDb()]);
  // The shell of a developer may have the addresses of databases with real data.
  const ownDatabases = [postgres, mariaDb].map(({ url }) => openDatabase(url));
  try {
    for (const database of ownDatabases) await database.query('CREATE TABLE account AS SELECT 7 AS id');
    const env = { ...process.env, NO_COLOR: '1', DATABASE_URL: postgres.url, MYSQL_URL: mariaDb.url };
    const args = [...LOADER, 'demo/break-the-lock/main.ts'];
    const child = spawn(process.execPath, args, { env, timeout: 580_000 });
    const [[code], stdout, stderr] = await Promise.all([once(child, 'exit'), text(child.stdout), text(child.stderr)]);
    expect({ code, stdout, stderr }).toEqual({
      code: 0,
      stdout: expect.stringMatching(/no addition was lost/),
      stderr: '',
    });
    // Four isolation levels of MariaDB, three of PostgreSQL, and the stopped processes of both.
    expect(stdout.match(/│ '\d+ of \d+' +│ '\d+ of \d+' +│ '0 of [1-9]\d*' +│/g)).toHaveLength(9);
    for (const database of ownDatabases) expect(await database.query('SELECT * FROM account')).toEqual([{ id: 7 }]);
    console.log(stdout);
  } finally {
    await Promise.all(ownDatabases.map((database) => database.close()));
    await Promise.all([postgres.stop(), mariaDb.stop()]);
  }
}, 600_000);
