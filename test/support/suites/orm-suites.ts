import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect } from '@jest/globals';
import { MongoClient } from 'mongodb';
import { createConnection } from 'mysql2/promise';
import { Client } from 'pg';
import type { PostgresServer } from '../servers/postgres-server.js';

/** The folder of the suites that run with each ORM. They are programs, so that they can run in any installation. */
export const ORM_SUITES_FOLDER = join(import.meta.dirname, '../orms');

const IDS = Array.from({ length: 99 }, (_, n) => n + 1);
const CREATE_TABLE = 'CREATE TABLE wallet (id int PRIMARY KEY, balance int NOT NULL)';
const CREATE_WALLETS = [CREATE_TABLE, `INSERT INTO wallet VALUES ${IDS.map((id) => `(${id}, 0)`).join(', ')}`];

let databaseCount = 0;

/** One run of a suite. orms/run-suite.mjs explains the arguments. */
export interface OrmSuiteRun {
  readonly suite: 'own-transaction' | 'transactional';
  readonly orm: string;
  readonly modes: readonly string[];
  readonly redisUrl: string;
  readonly urls: readonly string[];
  readonly folder?: string;
  readonly node?: string;
  /** See orms/instrumentation.mjs. */
  readonly observe?: 'traced' | 'untraced';
}

export const DRIZZLE_KIT_VERSION = '0.31.11';

/** Runs a suite, and expects that all of its cases pass on each database in each mode. */
export async function expectOrmSuitePasses(run: OrmSuiteRun): Promise<void> {
  const { suite, orm, modes, redisUrl, urls, folder = ORM_SUITES_FOLDER, node = process.execPath } = run;
  const args = [`${suite}-suite.mjs`, orm, modes.join(), redisUrl, ...urls];
  const { stdout } = await promisify(execFile)(node, args, {
    cwd: folder,
    env: { ...process.env, OBSERVE: run.observe },
    timeout: 400_000,
  });
  const report = JSON.parse(stdout) as Record<string, Record<string, string>>;
  const results = Object.entries(report).flatMap(([setup, cases]) =>
    Object.entries(cases).map(([name, result]) => ({ setup, name, result })),
  );
  expect(results.filter(({ result }) => result !== 'passed')).toEqual([]);
  expect(results.length).toBeGreaterThan(0);
  expect(Object.keys(report)).toHaveLength(urls.length * modes.length);
}

/** Creates a database, by default with wallets, and returns its URL. */
export async function createPostgresWallets(server: PostgresServer, statements = CREATE_WALLETS): Promise<string> {
  const name = `wallets${(databaseCount += 1)}`;
  await server.admin.query(`CREATE DATABASE ${name}`);
  const url = new URL(name, server.url).href;
  for (const sql of statements) await queryPostgres(url, sql);
  return url;
}

export async function queryPostgres(url: string, sql: string): Promise<unknown[]> {
  const client = new Client(url);
  await client.connect();
  return (await client.query(sql).finally(() => client.end())).rows;
}

/** Creates a database with wallets in MySQL or MariaDB, and returns its URL. */
export async function createMySqlWallets(server: { readonly url: string }): Promise<string> {
  const name = `wallets${(databaseCount += 1)}`;
  const admin = await createConnection(server.url);
  for (const sql of [`CREATE DATABASE ${name}`, `USE ${name}`, ...CREATE_WALLETS]) await admin.query(sql);
  await admin.end();
  return new URL(name, server.url).href;
}

/** Creates a database with wallets, and returns its URL. */
export async function createMongoDbWallets(server: { readonly url: string }): Promise<string> {
  const url = server.url.replace(/(?<=\/\/[^/]+\/)[^?]*/, `wallets${(databaseCount += 1)}`);
  const client = new MongoClient(url);
  const wallets = client.db().collection<{ _id: number; balance: number }>('wallets');
  await wallets.insertMany(IDS.map((id) => ({ _id: id, balance: 0 }))).finally(() => client.close());
  return url;
}
