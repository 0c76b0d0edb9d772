import { randomUUID } from 'node:crypto';
import { Global, Module } from '@nestjs/common';
import { ClsPluginTransactional, getTransactionHostToken } from '@nestjs-cls/transactional';
import { ClsModule } from 'nestjs-cls';

const DATABASE = 'DATABASE';

/** Returns the modules that provide the TransactionHost of an ORM, and the token of that host. */
export async function configureCls({ client, clsAdapter }) {
  class DatabaseModule {}
  Module({ providers: [{ provide: DATABASE, useValue: client }], exports: [DATABASE] })(DatabaseModule);
  Global()(DatabaseModule);
  // Both replicas are in one process, so each host needs a name.
  const connectionName = randomUUID();
  const adapter = await clsAdapter(DATABASE);
  const plugins = [new ClsPluginTransactional({ imports: [DatabaseModule], adapter, connectionName })];
  const imports = [DatabaseModule, ClsModule.forRoot({ global: true, plugins })];
  return { imports, inject: [getTransactionHostToken(connectionName)] };
}

/** Returns an adapter that works like those of nestjs-cls, for Knex and Kysely, whose packages are not installed. */
export function createClsAdapter(connectionToken, begin) {
  const wrapWithTransaction = async (_options, body, setTx) => begin((tx) => (setTx(tx), body()));
  return { connectionToken, optionsFactory: (client) => ({ wrapWithTransaction, getFallbackInstance: () => client }) };
}
