import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it } from '@jest/globals';
import { type Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { LockService } from 'nestjs-locked';
import * as etcd from '../../../docs/snippets/etcd.js';
import * as mongodb from '../../../docs/snippets/mongodb.js';
import * as mysql from '../../../docs/snippets/mysql.js';
import * as sharedMemory from '../../../docs/snippets/shared-memory.js';
import * as sqlite from '../../../docs/snippets/sqlite.js';
import { startEtcd } from '../../support/etcd-server.js';
import { startMariaDb } from '../../support/mariadb-server.js';
import { startMongoDb } from '../../support/mongodb-server.js';
import { describeWithSqlite } from '../../support/sqlite-node.js';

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
      parentPort.postMessage(workerData.locks instanceof SharedArrayBuffer);`;
    writeFileSync(file, script);
    expect(await once(sharedMemory.startWorker(file), 'message')).toEqual([true]);
  });
});

/** Expects two applications to exclude each other, as two replicas do. */
async function expectExclusion(module: Type): Promise<void> {
  const start = () => NestFactory.createApplicationContext(module, { logger: ['error'], abortOnError: false });
  const [one, other] = [await start(), await start()];
  try {
    const lock = await one.get(LockService).acquire('order:7');
    // A busy machine may need long for the first connection.
    expect(await other.get(LockService).tryAcquire('order:7', { backendTimeoutMs: 60_000 })).toBeNull();
    await lock.release();
    await other.get(LockService).run('order:7', () => undefined);
  } finally {
    await Promise.all([one.close(), other.close()]);
  }
}
