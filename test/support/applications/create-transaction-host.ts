import { randomUUID } from 'node:crypto';
import { createRequire } from 'node:module';
import type * as Transactional from '@nestjs-cls/transactional';
import { TransactionalAdapterMongoose } from '@nestjs-cls/transactional-adapter-mongoose';
import { TransactionalAdapterTypeOrm } from '@nestjs-cls/transactional-adapter-typeorm';
import type { Connection } from 'mongoose';
import type { DataSource } from 'typeorm';

const load: NodeJS.Require = Reflect.get(globalThis, 'requireOutsideJest') ?? createRequire(import.meta.url);
const { TransactionHost }: typeof Transactional = load('@nestjs-cls/transactional');

const createSettings = () => ({
  connectionName: randomUUID(),
  enableTransactionProxy: false,
  defaultTxOptions: {},
  extraProviderTokens: [],
});

/** Returns the TransactionHost that `ClsPluginTransactional` would provide for a DataSource. */
export function createTypeOrmHost(dataSource: DataSource): Transactional.TransactionHost<TransactionalAdapterTypeOrm> {
  const adapter = new TransactionalAdapterTypeOrm({ dataSourceToken: 'unused' });
  return new TransactionHost<TransactionalAdapterTypeOrm>({
    ...adapter.optionsFactory(dataSource),
    ...createSettings(),
  });
}

/** The class of the adapter, without the property whose type does not compile with `exactOptionalPropertyTypes`. */
export type MongooseAdapter = Omit<TransactionalAdapterMongoose, 'defaultTxOptions'>;

/** Returns the TransactionHost that `ClsPluginTransactional` would provide for a Connection of Mongoose. */
export function createMongooseHost(connection: Connection): Transactional.TransactionHost<MongooseAdapter> {
  const adapter = new TransactionalAdapterMongoose({ mongooseConnectionToken: 'unused' });
  return new TransactionHost<MongooseAdapter>({ ...adapter.optionsFactory(connection), ...createSettings() });
}
