import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { delimiter, dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { expect, it } from '@jest/globals';
import { requireProgram } from '../../../tools/requirements.mjs';
import { ROOT } from '../../support/repository/source.js';
import { startPostgres } from '../../support/servers/postgres-server.js';

/** Runs the demo, which exits with an error if it oversells under a lock. .ci/run starts it with its default backend. */
async function runDemo(args: readonly string[], variables: NodeJS.ProcessEnv = {}): Promise<void> {
  const PATH = `${dirname(requireProgram('etcd'))}${delimiter}${process.env['PATH']}`;
  const options = { cwd: ROOT, env: { ...process.env, PATH, ...variables }, timeout: 540_000 };
  await promisify(execFile)(process.execPath, ['tools/start.mjs', ...args], options);
}

it.each(['redis', 'zookeeper', 'postgres', 'mysql', 'etcd', 'shared-memory'])(
  'npm start passes on %s, and connects to no server that the environment names',
  async (backend) => {
    let connectionCount = 0;
    const ownServer = createServer((socket) => {
      connectionCount += 1;
      socket.destroy();
    });
    await once(ownServer.listen(0, '127.0.0.1'), 'listening');
    const address = `127.0.0.1:${(ownServer.address() as AddressInfo).port}`;
    await runDemo(['--backend', backend, '--processes', '4'], {
      REDIS_URL: `redis://${address}`,
      ZOOKEEPER_CONNECT: address,
      DATABASE_URL: `postgres://app@${address}/app`,
      MYSQL_URL: `mysql://app@${address}/app`,
      ETCD_URL: `http://${address}`,
    }).finally(() => ownServer.close());
    expect(connectionCount).toBe(0);
  },
);

it("npm start does not delete the temporary tables of a developer's own MariaDB", async () => {
  const folder = mkdtempSync(join(tmpdir(), 'shared-tmp-'));
  try {
    // For root, the server runs as another user.
    chmodSync(folder, 0o777);
    writeFileSync(join(folder, '#sql-temptable-1.MAD'), '');
    await runDemo(['--backend', 'mysql', '--processes', '1'], { TMPDIR: folder });
    expect(readdirSync(folder)).toEqual(['#sql-temptable-1.MAD']);
  } finally {
    rmSync(folder, { recursive: true });
  }
});

it('npm start keeps its locks on the server of --url', async () => {
  const postgres = await startPostgres();
  try {
    await runDemo(['--backend', 'postgres', '--url', postgres.url]);
    const { rows } = await postgres.admin.query("SELECT tablename FROM pg_tables WHERE schemaname = 'public'");
    expect(rows).toEqual([{ tablename: 'ticket_sale_locks' }]);
  } finally {
    await postgres.stop();
  }
});

it.each([
  ['memory', 'redis://127.0.0.1:1', 'the backend memory has no server'],
  ['sqlite', 'locks.sqlite', 'the backend sqlite has no server'],
  ['shared-memory', 'redis://127.0.0.1:1', 'the backend shared-memory has no server'],
  ['postgres', '', '--url is empty'],
])('npm start refuses --backend %s --url "%s"', async (backend, url, message) => {
  await expect(runDemo(['--backend', backend, '--url', url])).rejects.toMatchObject({
    code: 2,
    stderr: expect.stringContaining(message),
  });
});
