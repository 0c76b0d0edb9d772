// `npm run typecheck` compiles this file, which is never run.
import { type TransactionHost } from '@nestjs-cls/transactional';
import { type TransactionalAdapterDrizzleOrm } from '@nestjs-cls/transactional-adapter-drizzle-orm';
import { type TransactionalAdapterMongoose } from '@nestjs-cls/transactional-adapter-mongoose';
import { type NodePgDatabase } from 'drizzle-orm/node-postgres';
import { type Connection } from 'mongoose';
import { type LockService, type TransactionRunner } from 'nestjs-locked';
import { fromTransactionHost } from 'nestjs-locked/transactions';
import { type DataSource } from 'typeorm';

declare const dataSource: DataSource;
declare const plainHost: TransactionHost;
declare const drizzleHost: TransactionHost<TransactionalAdapterDrizzleOrm<NodePgDatabase>>;
declare const mongooseHost: TransactionHost<TransactionalAdapterMongoose>;
declare const connection: Connection;
declare const locks: LockService;

fromTransactionHost(plainHost) satisfies TransactionRunner;
fromTransactionHost(drizzleHost, { createTable: true, retries: 1 });
fromTransactionHost(mongooseHost, { database: connection, insideTransaction: 'warn' });
// @ts-expect-error An ORM is no host.
fromTransactionHost(dataSource);
// @ts-expect-error The host provides the queries.
fromTransactionHost(drizzleHost, { query: async () => [] });

void locks.run('a', { transaction: { isolationLevel: 'SERIALIZABLE', timeoutMs: 10_000 } }, () => 0);
// @ts-expect-error The isolation level is written as in SQL.
void locks.run('a', { transaction: { isolationLevel: 'Serializable' } }, () => 0);
