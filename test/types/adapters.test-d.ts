// `npm run typecheck` compiles this file, which is never run.
import { type TransactionHost } from '@nestjs-cls/transactional';
import { type TransactionalAdapterDrizzleOrm } from '@nestjs-cls/transactional-adapter-drizzle-orm';
import { type NodePgDatabase } from 'drizzle-orm/node-postgres';
import { type SqliteRemoteDatabase } from 'drizzle-orm/sqlite-proxy';
import { type ClientSession, type Connection } from 'mongoose';
import { type LockService, type TransactionRunner } from 'nestjs-locked';
import {
  afterCommit,
  currentTransaction,
  fromDrizzle,
  fromTypeOrm,
  withoutTransaction,
} from 'nestjs-locked/transactions';
import { type DataSource, type EntityManager } from 'typeorm';
import { runInTransaction } from 'typeorm-transactional';

declare const dataSource: DataSource;
declare const db: NodePgDatabase;
declare const sqlite: SqliteRemoteDatabase;
declare const host: TransactionHost<TransactionalAdapterDrizzleOrm<NodePgDatabase>>;
declare const connection: Connection;
declare const locks: LockService;
/** Like a Prisma client whose schema has a model `Manager`. */
declare const prisma: { readonly manager: { findMany(): unknown } };

fromTypeOrm(dataSource, { runInTransaction, createTable: true }) satisfies TransactionRunner;
fromDrizzle(db, { host, retries: 1 });
// @ts-expect-error An EntityManager is no DataSource.
fromTypeOrm(dataSource.manager);
// @ts-expect-error Drizzle on SQLite is not supported.
fromDrizzle(sqlite);
// @ts-expect-error The adapter provides `query`.
fromDrizzle(db, { query: async () => [] });

currentTransaction(dataSource) satisfies EntityManager;
currentTransaction(db) satisfies NodePgDatabase;
currentTransaction(connection) satisfies ClientSession;
currentTransaction(prisma).manager.findMany();

afterCommit(async () => 'sent') satisfies void;
withoutTransaction(() => 1) satisfies number;
// A lazy query is started, so the result is a promise and no longer a query.
withoutTransaction(() => db.execute('SELECT 1')) satisfies Promise<{ rows: unknown[] }>;

void locks.run('a', { transaction: { isolationLevel: 'SERIALIZABLE', timeoutMs: 10_000 } }, () => 0);
// @ts-expect-error The isolation level is written as in SQL.
void locks.run('a', { transaction: { isolationLevel: 'Serializable' } }, () => 0);
