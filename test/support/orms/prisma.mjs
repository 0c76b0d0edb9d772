import assert from 'node:assert/strict';
import { TransactionalAdapterPrisma } from '@nestjs-cls/transactional-adapter-prisma';
import { PrismaMariaDb } from '@prisma/adapter-mariadb';
import { PrismaPg } from '@prisma/adapter-pg';
import { currentTransaction, fromPrisma, withoutTransaction } from 'nestjs-locked/transactions';
import { assertJoins, assertRefused, DROP_FENCES, INVALID_STATEMENT, isMySql, POOL_SIZE } from './helpers.mjs';
import { toInjected } from './instrumentation.mjs';
import { createGate } from './run-suite.mjs';

const LEVELS = { 'READ COMMITTED': 'ReadCommitted', SERIALIZABLE: 'Serializable' };

export async function open(url, { schema }) {
  const { default: generated } = await import(`./generated/${isMySql(url) ? 'mysql' : 'prisma'}/index.js`);
  const { hostname: host, port, pathname } = new URL(url);
  const adapter = isMySql(url)
    ? new PrismaMariaDb({
        host,
        port: Number(port),
        user: 'root',
        database: pathname.slice(1),
        connectionLimit: POOL_SIZE,
        acquireTimeout: 120_000,
      })
    : new PrismaPg({ connectionString: url, max: POOL_SIZE }, { schema });
  class PrismaService extends generated.PrismaClient {}
  // A busy machine exceeds the default limits of a few seconds.
  const base = toInjected(new PrismaService({ adapter, transactionOptions: { maxWait: 120_000, timeout: 120_000 } }));
  // On one of the databases, the adapter gets an extended client. Services use the base client on both.
  const client = isMySql(url) ? base.$extends({}) : base;
  return {
    client,
    injected: base,
    adapt: (options) =>
      fromPrisma(client, { createTable: true, ...(isMySql(url) && { poolSize: POOL_SIZE }), ...options }),
    clsAdapter: (prismaInjectionToken) => new TransactionalAdapterPrisma({ prismaInjectionToken }),
    hasSavepoints: !generated.Prisma.prismaVersion.client.startsWith('6'),
    transaction: (body, level) => base.$transaction(body, level && { isolationLevel: LEVELS[level] }),
    read: async (db, id) => (await db.wallet.findUnique({ where: { id } })).balance,
    write: (db, id, balance) => db.wallet.update({ where: { id }, data: { balance } }),
    add: (db, id, amount) => db.wallet.update({ where: { id }, data: { balance: { increment: amount } } }),
    fail: (db) => db.$queryRawUnsafe(INVALID_STATEMENT),
    sql: (db, text) => db.$queryRawUnsafe(text),
    // oxlint-disable-next-line no-underscore-dangle -- Prisma defines these names
    removeHook: () => void (delete base._requestHandler.request, delete base._originalClient._request),
    fenceOptions: { dialect: isMySql(url) ? 'mysql' : 'postgres' },
    manualTransaction: (body) => base.$extends({}).$transaction(body),
    listNonTransactions: () => [base, base.$extends({})],
    dropFences: () => client.$executeRawUnsafe(DROP_FENCES),
    close: () => client.$disconnect(),
  };
}

/** Returns a client that sends each query in a batch, like Prisma's example for row-level security. */
function withBatches(base, first) {
  const $allOperations = async ({ args, query }) => (await base.$transaction([first(), query(args)]))[1];
  return base.$extends({ query: { $allModels: { $allOperations } } });
}

export const CASES = {
  async 'exception: a query that is twice in the list of $transaction runs once'({ a, b, key, id }) {
    const addTwice = () => a.db.$transaction(Array(2).fill(a.orm.add(a.db, id, 1)));
    await addTwice();
    assert.equal(await b.readCommitted(id), 2);
    await a.run(key, addTwice);
    assert.equal(await b.readCommitted(id), 3);
  },

  async 'a batch joins'(context) {
    const { a, id } = context;
    const add = () => a.orm.add(a.db, id, 1);
    await assertJoins(
      context,
      async () => {
        const [first, second] = await a.db.$transaction([add(), add()]);
        assert.equal(second.balance, first.balance + 1);
      },
      2,
    );
  },

  async 'a failed batch is undone alone, or fails the call'(context) {
    const { a, id } = context;
    const failBatch = () => a.db.$transaction([a.orm.add(a.db, id, 10), a.orm.fail(a.db)]);
    if (!a.orm.hasSavepoints) return assertRefused(context, failBatch, /could not be undone separately/);
    await assertJoins(context, () => assert.rejects(failBatch).then(() => a.add(id)));
  },

  async 'the parallel queries of an extension for row-level security join, and do not interleave'(context) {
    const { a, id } = context;
    const clients = [10, 20, 30].map((balance) => withBatches(a.db, () => a.orm.write(a.db, 98, balance)));
    await assertJoins(context, async () => {
      assert.deepEqual(await Promise.all(clients.map((client) => a.orm.read(client, 98))), [10, 20, 30]);
      await a.orm.add(currentTransaction(clients[0]), id, 1);
    });
  },

  async 'an inner transaction has the extensions of its client'({ a, key }) {
    const extended = a.db.$extends({ client: { tenant: 'a' } });
    assert.equal(await a.run(key, () => extended.$transaction(async (tx) => tx.tenant)), 'a');
  },

  async 'an extension for read replicas sees that a query is in a transaction'({ a, key, id }) {
    const seen = [];
    const $allOperations = ({ args, query, __internalParams }) => (
      seen.push(Boolean(__internalParams.transaction)),
      query(args)
    );
    const extended = a.db.$extends({ query: { $allOperations } });
    await a.run(key, () => a.orm.read(extended, id));
    await a.orm.read(extended, id);
    assert.deepEqual(seen, [true, false]);
  },

  async 'a lock inside a transaction of any relative is refused'({ a, key }) {
    for (const client of [a.db, a.db.$extends({}), a.orm.client.$extends({})]) {
      const call = client.$transaction(() => a.locks.run(key, assert.fail));
      await assert.rejects(call, /requested inside an open transaction/);
    }
  },

  async 'methods that hang beyond their timeout keep no other call waiting'({ a, key, id }) {
    await a.run(key, () => withoutTransaction(() => a.read(id)));
    const provider = createGate();
    const hang = (_, n) => a.run(`${key}:${n}`, () => provider.opened, { timeoutMs: 500 });
    // Without their timeout, each poolful would be counted for a minute, and the case would not end in time.
    const hanging = Promise.allSettled(Array.from({ length: 3 * POOL_SIZE }, hang));
    await a.run(key, () => a.add(id));
    provider.open();
    await hanging;
  },

  async 'a call may have its own timeout'({ a, b, key, id }) {
    const work = async () => {
      for (let n = 0; n < 5000; n += 1) await a.add(id);
    };
    await assert.rejects(a.run(key, work, { timeoutMs: 1 }), /timeout for this transaction was 1 ms/);
    assert.equal(await b.readCommitted(id), 0);
  },
};
