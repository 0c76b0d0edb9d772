import { TransactionalAdapterTypeOrm } from '@nestjs-cls/transactional-adapter-typeorm';
import { fromTypeOrm } from 'nestjs-locked/transactions';
import { DataSource, EntitySchema } from 'typeorm';
import { DROP_FENCES, INVALID_STATEMENT, isMySql } from './sql.mjs';

export const modes = ['direct', 'host'];

export async function open(url) {
  const columns = { id: { type: 'int', primary: true }, balance: { type: 'int' } };
  const entities = [new EntitySchema({ name: 'wallet', columns })];
  const client = await new DataSource({ type: isMySql(url) ? 'mariadb' : 'postgres', url, entities }).initialize();
  return {
    client,
    adapt: (options) => fromTypeOrm(client, { createTable: true, ...options }),
    clsAdapter: (dataSourceToken) => new TransactionalAdapterTypeOrm({ dataSourceToken }),
    transaction: (body) => client.transaction(body),
    read: async (tx, id) => (await tx.getRepository('wallet').findOneByOrFail({ id })).balance,
    write: (tx, id, balance) => tx.getRepository('wallet').save({ id, balance }),
    fail: (tx) => tx.query(INVALID_STATEMENT),
    dropFences: () => client.query(DROP_FENCES),
    close: () => client.destroy(),
  };
}
