import { fromMikroOrm } from 'nestjs-locked/transactions';
import { DROP_FENCES, INVALID_STATEMENT, isMySql } from './sql.mjs';

export const modes = ['direct'];

export async function open(url) {
  const driver = isMySql(url) ? '@mikro-orm/mariadb' : '@mikro-orm/postgresql';
  const { EntitySchema, MikroORM, RequestContext } = await import(driver);
  const properties = { id: { type: 'number', primary: true }, balance: { type: 'number' } };
  const Wallet = new EntitySchema({ name: 'Wallet', properties });
  const orm = await MikroORM.init({ entities: [Wallet], clientUrl: url });
  const client = orm.em;
  return {
    client,
    adapt: ({ retries }) => fromMikroOrm(client, { createTable: true, retries }),
    current: () => client,
    transaction: (body) => client.transactional(body),
    read: async (em, id) => (await em.findOneOrFail(Wallet, id)).balance,
    async write(em, id, balance) {
      (await em.findOneOrFail(Wallet, id)).balance = balance;
    },
    fail: (em) => em.execute(INVALID_STATEMENT),
    // Each request has an identity map of its own, which must not write old values back afterwards.
    inRequest: (handle) => RequestContext.create(client, () => handle().finally(() => client.flush())),
    dropFences: () => client.getConnection().execute(DROP_FENCES),
    close: () => orm.close(),
  };
}
