import { Global, Module } from '@nestjs/common';
import { ClsPluginTransactional, TransactionHost } from '@nestjs-cls/transactional';
import { ClsModule } from 'nestjs-cls';

const DATABASE = 'DATABASE';

/** Returns the modules that provide the TransactionHost of an ORM, and the token of that host. */
export async function configureCls({ client, clsAdapter }) {
  class DatabaseModule {}
  Module({ providers: [{ provide: DATABASE, useValue: client }], exports: [DATABASE] })(DatabaseModule);
  Global()(DatabaseModule);
  const plugins = [new ClsPluginTransactional({ imports: [DatabaseModule], adapter: await clsAdapter(DATABASE) })];
  return { imports: [DatabaseModule, ClsModule.forRoot({ global: true, plugins })], inject: [TransactionHost] };
}

/** Returns an adapter that works like those of nestjs-cls, for Knex and Kysely, whose packages are not installed. */
export function createClsAdapter(connectionToken, begin) {
  const wrapWithTransaction = async (_options, body, setTx) =>
    begin((tx) => {
      setTx(tx);
      return body();
    });
  return { connectionToken, optionsFactory: (client) => ({ wrapWithTransaction, getFallbackInstance: () => client }) };
}
