import { execFile } from 'node:child_process';
import { chownSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { beforeAll, describe, expect, it, jest } from '@jest/globals';
import {
  createOptions,
  inOpenTransaction,
  openStore,
  server,
  stopTimers,
  waitForBlocked,
} from '../../support/backends/postgres-setup.js';
import { afterTest, captureError, expectAdvice } from '../../support/backends/store-setup.js';
import { ROOT } from '../../support/repository/source.js';
import { createCertificates } from '../../support/servers/certificates.js';
import { COMMAND_TIMEOUT_MS } from '../../support/time/fake-timeouts.js';
import { until } from '../../support/time/until.js';

let ca: string;
beforeAll(async () => {
  const certificates = createCertificates();
  ca = readFileSync(certificates.ca, 'utf8');
  // The server only accepts a key that belongs to its own user.
  const data = join(server.folder, 'data');
  const { uid, gid } = statSync(data);
  for (const [name, source] of Object.entries({ 'server.crt': certificates.cert, 'server.key': certificates.key })) {
    writeFileSync(join(data, name), readFileSync(source), { mode: 0o600 });
    chownSync(join(data, name), uid, gid);
  }
  certificates.remove();
  await server.admin.query('ALTER SYSTEM SET ssl = on');
  await server.admin.query('SELECT pg_reload_conf()');
  await until('TLS is on', async () => (await server.admin.query('SHOW ssl')).rows[0].ssl === 'on');
});

describe('a connection to PostgreSQL with TLS', () => {
  it('is encrypted, and its statements are canceled', async () => {
    stopTimers();
    const store = openStore({ options: createOptions({ ssl: { ca }, application_name: 'tls' }) });
    await store.read('key');
    const sql = `SELECT ssl FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) WHERE application_name = 'tls'`;
    expect((await server.admin.query(sql)).rows).toEqual([{ ssl: true }]);
    await inOpenTransaction('LOCK TABLE nestjs_locked');
    const unanswered = captureError(store.read('key'));
    await waitForBlocked(1);
    jest.advanceTimersByTime(COMMAND_TIMEOUT_MS);
    expect((await unanswered).message).toContain('the server did not answer');
    await waitForBlocked(0);
  });

  it('trusts the certificate authority of the server with the URL of docs/backends/postgres.md', async () => {
    const page = readFileSync(join(ROOT, 'docs/backends/postgres.md'), 'utf8');
    const query = /`(\?sslmode=[^`]+)`/.exec(page)![1]!;
    const createUrl = (caFile: string): string =>
      `${server.url}${query.replace('/path/to/ca.pem', caFile)}&application_name=authority`;
    const [ownCa, otherCertificates] = [join(server.folder, 'ca.pem'), createCertificates()];
    afterTest(() => otherCertificates.remove());
    writeFileSync(ownCa, ca);

    await openStore({ url: createUrl(ownCa) }).read('key');

    const sql = `SELECT ssl FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) WHERE application_name = 'authority'`;
    expect((await server.admin.query(sql)).rows).toEqual([{ ssl: true }]);
    await expectAdvice(openStore({ url: createUrl(otherCertificates.ca) }).read('key'), 'Check the certificates');
  });

  it('causes a LockConfigError if the certificate is not trusted', async () => {
    const options = createOptions({ ssl: true, password: 'swordfish' });
    await expectAdvice(openStore({ options }).read('key'), 'Check the certificates');
  });

  it('lets the process exit, also if only the second address of the host has worked', async () => {
    const options = createOptions({ host: 'database', ssl: { rejectUnauthorized: false } });
    const program = `import dns from 'node:dns';
      import { PostgresStore } from './lib/backends/postgres/postgres.store.js';
      const addresses = [{ address: '::1', family: 6 }, { address: '127.0.0.1', family: 4 }];
      dns.lookup = (_host, _options, callback) => setImmediate(callback, null, addresses);
      const options = ${JSON.stringify(options)};
      const store = new PostgresStore({ options, createTable: true, commandTimeoutMs: 60_000 });
      console.log(await store.read('key'));`;
    const args = ['--import', './test/support/processes/typescript.mjs', '--input-type=module', '--eval', program];
    const cwd = join(import.meta.dirname, '../../..');
    const { stdout } = await promisify(execFile)(process.execPath, args, { cwd, timeout: 100_000 });
    expect(stdout).toContain('null');
  });
});
