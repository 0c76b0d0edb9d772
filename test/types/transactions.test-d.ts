// `npm run typecheck` compiles this file, which is never run.
import { type TransactionHost } from '@nestjs-cls/transactional';
import { type TransactionalAdapterDrizzleOrm } from '@nestjs-cls/transactional-adapter-drizzle-orm';
import { type TransactionalAdapterMongoose } from '@nestjs-cls/transactional-adapter-mongoose';
import { type NodePgDatabase } from 'drizzle-orm/node-postgres';
import { type Connection } from 'mongoose';
import { LockModule, type LockService } from 'nestjs-locked';
import { fence } from 'nestjs-locked/transactions';

declare const plainHost: TransactionHost;
// With `exactOptionalPropertyTypes`, the adapters' `defaultTxOptions` would give `tx` the type `never`.
declare const drizzleHost: TransactionHost<Omit<TransactionalAdapterDrizzleOrm<NodePgDatabase>, 'defaultTxOptions'>>;
declare const mongooseHost: TransactionHost<Omit<TransactionalAdapterMongoose, 'defaultTxOptions'>>;
declare const connection: Connection;
declare const locks: LockService;

void fence(drizzleHost.tx);
// Outside of a transaction, the session of this adapter is null.
void fence(mongooseHost.tx, { database: connection });
// @ts-expect-error A host is no transaction.
void fence(drizzleHost);

LockModule.forRoot({ isInTransaction: () => plainHost.isTransactionActive() });
// @ts-expect-error The function must not be async.
LockModule.forRoot({ isInTransaction: async () => plainHost.isTransactionActive() });
// @ts-expect-error The package opens no transaction.
void locks.run('a', { transaction: true }, () => 0);
