import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { transformFileSync } from '@swc/core';
import { createConnection } from 'mysql2/promise';
import { Installation, pack } from '../../package/installation.js';
import { readPackageJson } from '../../support/source.js';
import { startMariaDb } from '../../support/mariadb-server.js';
import { startPostgres } from '../../support/postgres-server.js';

const WALLET = ['CREATE TABLE wallet (id int PRIMARY KEY, balance int NOT NULL)', 'INSERT INTO wallet VALUES (1, 0)'];

/** Packages that the tests of the repository use, too. */
const SHARED = [
  ...['@nestjs/common', '@nestjs/core', '@nestjs-cls/transactional', '@nestjs-cls/transactional-adapter-drizzle-orm'],
  ...['drizzle-orm', 'mysql2', 'nestjs-cls', 'pg', 'reflect-metadata', 'rxjs', 'typeorm'],
];

const OTHERS = {
  '@mikro-orm/core': '6.6.16',
  '@mikro-orm/mariadb': '6.6.16',
  '@mikro-orm/postgresql': '6.6.16',
  '@nestjs-cls/transactional-adapter-prisma': '1.4.1',
  '@nestjs-cls/transactional-adapter-typeorm': '1.4.1',
  '@prisma/adapter-mariadb': '7.10.1',
  '@prisma/adapter-pg': '7.10.1',
  '@prisma/client': '7.10.1',
  knex: '3.3.0',
  kysely: '0.29.9',
  prisma: '7.10.1',
};

const schemaFor = (dialect: string): string => `
generator client {
  provider = "prisma-client-js"
  output   = "./generated-${dialect}"
}
datasource db {
  provider = "${dialect}"
}
model Wallet {
  id      Int @id
  balance Int
  @@map("wallet")
}
`;

const outcome = {
  withLock: { committed: 100, refused: 0 },
  // Ten deposits whose requests had loaded the wallet before the lock.
  afterGuard: 10,
  withBrokenLock: { committed: expect.any(Number), refused: expect.any(Number) },
  lost: 0,
  mistakes: {
    transactionAboveLock: expect.stringMatching(
      /^LockConfigError: Lock "above" was requested inside an open transaction/,
    ),
    callsLockedMethod: expect.stringMatching(/^LockConfigError: Lock "inner" was requested inside an open transaction/),
    lockAboveTransaction: 'done',
  },
};
/** Returns what each ORM should report, if a method catches the error of a statement. */
const expected = (catchesError: unknown): object =>
  Object.fromEntries(
    ['prisma', 'typeorm', 'drizzle', 'knex', 'kysely', 'mikroOrm'].map((orm) => [
      orm,
      { ...outcome, mistakes: { ...outcome.mistakes, catchesError } },
    ]),
  );
const undone = expect.stringMatching(/^LockConfigError: The transaction of lock "caught" was undone/);

// An installation of its own, because Prisma and its tools are larger than all other dependencies.
const installed = new Installation();

beforeAll(() => {
  const { devDependencies } = readPackageJson();
  installed.install({
    ...Object.fromEntries(SHARED.map((name) => [name, devDependencies[name]!])),
    ...OTHERS,
    'nestjs-locked': `file:${pack(installed.folder)}`,
  });
  installed.write('prisma.config.ts', "export default { schema: 'schema.prisma' };\n");
  for (const dialect of ['postgres', 'mysql']) {
    installed.write('schema.prisma', schemaFor(dialect));
    installed.run('node_modules/prisma/build/index.js', 'generate');
  }
  const jsc = { parser: { syntax: 'typescript' }, target: 'es2022' } as const;
  for (const [file, name] of [
    ['sample/09-transactions/broken.backend.ts', 'broken.backend.js'],
    ['docs/snippets/orms.ts', 'orms.js'],
  ] as const) {
    installed.write(name, transformFileSync(file, { jsc }).code);
  }
  installed.copy(join(import.meta.dirname, 'orms.mjs'), 'orms.mjs');
});
afterAll(() => installed.remove());

it('each ORM on PostgreSQL loses no deposit, and a lock inside an open transaction is rejected', async () => {
  const server = await startPostgres();
  try {
    // The database then rejects the first statement of a transaction that waited for another one.
    await server.admin.query("ALTER DATABASE postgres SET default_transaction_isolation TO 'repeatable read'");
    for (const sql of WALLET) await server.admin.query(sql);
    expect(JSON.parse(installed.run('orms.mjs', server.url))).toEqual(expected(undone));
  } finally {
    await server.stop();
  }
});

it('each ORM on MariaDB loses no deposit, and a lock inside an open transaction is rejected', async () => {
  const server = await startMariaDb();
  try {
    const admin = await createConnection(server.url);
    for (const sql of WALLET) await admin.query(sql);
    await admin.end();
    expect(JSON.parse(installed.run('orms.mjs', server.url))).toEqual(expected('done'));
  } finally {
    await server.stop();
  }
});
