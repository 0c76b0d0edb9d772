import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { text } from 'node:stream/consumers';
import { expect, it } from '@jest/globals';
import { startMariaDb } from '../../support/servers/mariadb-server.js';
import { startPostgres } from '../../support/servers/postgres-server.js';

const LOADER = ['--disable-warning=ExperimentalWarning', '--import', './test/support/processes/typescript.mjs'];

it('npm run break-the-lock loses additions on both databases, and none with a fence', async () => {
  const [postgres, mariaDb] = await Promise.all([startPostgres(), startMariaDb()]);
  try {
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
    console.log(stdout);
  } finally {
    await Promise.all([postgres.stop(), mariaDb.stop()]);
  }
}, 600_000);
