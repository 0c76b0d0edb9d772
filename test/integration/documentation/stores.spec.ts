import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it } from '@jest/globals';
import * as etcd from '../../../docs/snippets/etcd/app.module.js';
import * as mongodb from '../../../docs/snippets/mongodb/app.module.js';
import * as mysql from '../../../docs/snippets/mysql/app.module.js';
import * as sharedMemory from '../../../docs/snippets/shared-memory/app.module.js';
import { startWorker } from '../../../docs/snippets/shared-memory/lock-buffer.js';
import * as sqlite from '../../../docs/snippets/sqlite/app.module.js';
import { describeWithSqlite } from '../../support/backends/sqlite-node.js';
import { expectExclusion } from '../../support/repository/documentation.js';
import { startEtcd } from '../../support/servers/etcd-server.js';
import { startMariaDb } from '../../support/servers/mariadb-server.js';
import { startMongoDb } from '../../support/servers/mongodb-server.js';

describeWithSqlite(import.meta.filename, 'the modules of docs/backends', () => {
  const folder = mkdtempSync(join(tmpdir(), 'nestjs-locked-docs-'));
  afterAll(() => rmSync(folder, { recursive: true }));

  it.each([
    ['MariaDB', 'DATABASE_URL', () => startMariaDb(), mysql],
    ['MongoDB', 'MONGODB_URL', () => startMongoDb({ standalone: true }), mongodb],
    ['etcd', 'ETCD_URL', () => startEtcd(), etcd],
  ] as const)('lock on %s', async (_name, variable, start, { AppModule }) => {
    const server = await start();
    process.env[variable] = server.url;
    await expectExclusion(AppModule).finally(() => server.stop());
  });

  it('lock on SQLite', async () => {
    process.env['LOCKS_FILE'] = join(folder, 'locks.sqlite');
    await expectExclusion(sqlite.AppModule);
  });

  it('lock in shared memory, which a worker gets', async () => {
    await expectExclusion(sharedMemory.AppModule);
    const file = join(folder, 'worker.mjs');
    const script = `import { parentPort, workerData } from 'node:worker_threads';
      parentPort.postMessage(workerData.lockBuffer instanceof SharedArrayBuffer);`;
    writeFileSync(file, script);
    expect(await once(startWorker(file), 'message')).toEqual([true]);
  });
});
