import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { COMMAND_TIMEOUT_MS } from '../../support/processes/command-timeout.js';
import { Installation, pack } from '../../support/processes/installation.js';
import { readPackageJson, ROOT } from '../../support/repository/source.js';
import { type PostgresServer, startPostgres } from '../../support/servers/postgres-server.js';
import { DRIZZLE_KIT_VERSION, queryPostgres } from '../../support/suites/orm-suites.js';

const read = (path: string): string => readFileSync(join(ROOT, path), 'utf8');
const findAll = (text: string, pattern: RegExp): string[] => text.match(pattern) ?? [];

const page = read('docs/backends/postgres.md');
const [section = ''] = findAll(page, /^## Setting up the database$.*?(?=^## )/gms);
const [, locks = '', fences = '', schemaTool = '', cleanUp = '', permissions = '', check = ''] =
  section.split(/^\d\. /m);
const transactions = read('docs/transactions.md');
const SCHEMA = read('docs/snippets/orms/schema-tools/schema.ts');

const project = new Installation();
let postgres: PostgresServer;

beforeAll(async () => {
  const { devDependencies } = readPackageJson();
  project.install({
    'drizzle-kit': DRIZZLE_KIT_VERSION,
    'drizzle-orm': devDependencies['drizzle-orm']!,
    pg: devDependencies['pg']!,
    'nestjs-locked': `file:${pack(project.folder)}`,
  });
  project.copy(join(import.meta.dirname, 'drizzle-shop.mjs'), 'drizzle-shop.mjs');
  postgres = await startPostgres();
  for (const sql of ['CREATE ROLE app LOGIN', 'CREATE ROLE migrator LOGIN', 'CREATE DATABASE shop OWNER migrator'])
    await postgres.admin.query(sql);
});

afterAll(async () => {
  await postgres?.stop();
  project.remove();
});

type Role = 'migrator' | 'app';

const getUrl = (role: Role): string => `postgres://${role}@127.0.0.1:${postgres.port}/shop`;
const query = (role: Role, sql: string): Promise<unknown[]> => queryPostgres(getUrl(role), sql);

async function run(role: Role, command: string, ...args: readonly string[]): Promise<string> {
  const options = {
    cwd: project.folder,
    env: { ...process.env, DATABASE_URL: getUrl(role) },
    timeout: COMMAND_TIMEOUT_MS,
  };
  return (await promisify(execFile)(command, args, options)).stdout;
}

const runInShell = (script: string, role: Role = 'migrator'): Promise<string> => run(role, 'sh', '-ec', script);
const runCommandsOf = (step: string, role?: Role): Promise<string> =>
  runInShell(findAll(step, /(?<=```sh\n).*?(?=```)/gs).join(''), role);

function configure(settings: readonly string[]): void {
  const usual = ["dialect: 'postgresql'", "schema: 'schema.ts'", 'dbCredentials: { url: process.env.DATABASE_URL }'];
  project.write('drizzle.config.ts', `export default { ${[...usual, ...settings].join()} };`);
}

async function runShop(): Promise<unknown> {
  const [table = ''] = findAll(locks, /(?<=`table: ')[^']+/g);
  const [deleteBatch = ''] = findAll(transactions.replaceAll('${schema}', ''), /(?<=const deleteBatch = `)[^`]+/g);
  return JSON.parse(await run('app', process.execPath, 'drizzle-shop.mjs', table, deleteBatch));
}

it('the steps of docs/backends/postgres.md set up an empty database, and survive later migrations', async () => {
  configure([]);
  project.write('schema.ts', SCHEMA);
  await runInShell('npx drizzle-kit generate');

  await runCommandsOf(locks);
  await runCommandsOf(fences);
  configure(findAll(schemaTool, /(?<=`)\w+Filter: [^`]+/g));
  expect(cleanUp).toContain('`db.execute(deleteBatch)`');
  await query('app', findAll(transactions, /ALTER ROLE [^`]+/g).join());
  expect(permissions).toContain('(#permissions)');
  await query('migrator', [...findAll(page, /^GRANT .*/gm), 'GRANT ALL ON wallet TO app'].join('\n'));
  expect(await runCommandsOf(check, 'app')).toMatch(/passed +fence table/);

  await query('app', "INSERT INTO nestjs_locked_fences VALUES ('old', 1, now() - interval '31 days')");
  expect(await runShop()).toEqual({ reserved: true });

  let schema = SCHEMA;
  for (const [column, commands] of [
    ['points', 'npx drizzle-kit generate; npx drizzle-kit migrate'],
    ['level', 'npx drizzle-kit push --force'],
  ] as const) {
    schema = schema.replace(/^\}\);/m, `  ${column}: integer(),\n$&`);
    project.write('schema.ts', schema);
    await runInShell(commands);
    // The exit code does not prove that the tool has worked, because Drizzle Kit also fails with 0.
    await query('app', `SELECT ${column} FROM wallet`);
    expect(await runCommandsOf(check, 'app')).toMatch(/passed +fence table/);
    expect(await runShop()).toEqual({ reserved: false });
  }
  expect(await query('app', 'SELECT balance FROM wallet')).toEqual([{ balance: 3 }]);
  expect(await query('app', 'SELECT lock_key FROM nestjs_locked_fences')).toEqual([{ lock_key: 'wallet:7' }]);
});
