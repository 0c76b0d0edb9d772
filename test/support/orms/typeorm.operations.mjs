// The operations of the differential suite for TypeORM.
import { attempt, differs, FAILURE, LET_ERROR_PASS, refused, USE_LOCK_ALONE } from './helpers.mjs';

const authors = (db) => db.getRepository('author');
const books = (db) => db.getRepository('book');
const createAuthor = (title = 'Clouds') => ({ id: 3, name: 'Cem', books: [{ id: 3, title }] });

/** Returns an operation that runs with a subscriber, which stays until the transaction has ended. */
const subscribe = (createSubscriber, run) => (context) => {
  const { orm } = context;
  orm.client.subscribers.push(createSubscriber(context));
  orm.afterOperation = () => orm.client.subscribers.splice(0);
  return run(context);
};

/** The usual subscriber that publishes only what has been committed. */
function createPublisher({ log }) {
  const pending = new WeakMap();
  const collect = ({ queryRunner, metadata }) => {
    if (!queryRunner.isTransactionActive) return log('published at once');
    pending.set(queryRunner, [...(pending.get(queryRunner) ?? []), metadata.name]);
  };
  return {
    afterInsert: collect,
    afterUpdate: collect,
    afterRemove: collect,
    afterSoftRemove: collect,
    afterTransactionCommit: ({ queryRunner }) => log({ published: pending.get(queryRunner) }),
    afterTransactionRollback: ({ queryRunner }) => log({ dropped: pending.get(queryRunner) }),
  };
}

const WRITES = {
  'save() with a cascade': ({ db }) => authors(db).save(createAuthor()),
  'save() of a change': ({ db }) => authors(db).save({ id: 1, name: 'Amy' }),
  'save() in chunks': ({ db }) =>
    books(db).save(
      [3, 4, 5].map((id) => ({ id, title: `Part ${id}` })),
      { chunk: 2 },
    ),
  'parallel saves': ({ db }) => Promise.all([3, 4].map((id) => books(db).save({ id, title: `Part ${id}` }))),
  'remove()': async ({ db }) => books(db).remove(await books(db).find()),
  'softRemove() and recover()': async ({ db }) => {
    await authors(db).softRemove([{ id: 1 }, { id: 2 }]);
    await authors(db).recover({ id: 2 });
  },
  'insert()': async ({ db }) => (await authors(db).insert({ id: 3, name: 'Cem' })).identifiers,
  'upsert()': async ({ db }) => (await authors(db).upsert({ id: 1, name: 'Amy' }, ['id'])).identifiers,
  'update()': async ({ db }) => (await books(db).update(1, { title: 'Maps' })).affected,
  'delete()': async ({ db }) => (await books(db).delete(1)).affected,
  'softDelete()': async ({ db }) => (await authors(db).softDelete(2)).affected,
  'a relation builder': ({ db }) => db.createQueryBuilder().relation('author', 'books').of(2).add(1),
  'a builder with useTransaction()': async ({ db }) =>
    (await db.createQueryBuilder().useTransaction(true).delete().from('book').execute()).affected,
};

export function getOperations(isMySql) {
  const catchDuplicate = ({ db }) => attempt(() => authors(db).save({ id: 3, name: 'Ann' }));
  const failInner = (db) =>
    attempt(() =>
      db.transaction((inner) =>
        books(inner)
          .delete(1)
          .then(() => Promise.reject(FAILURE)),
      ),
    );
  return {
    ...WRITES,
    ...Object.fromEntries(
      Object.entries(WRITES).map(([name, run]) => [`${name}, with a subscriber`, subscribe(createPublisher, run)]),
    ),
    'find() with relations and a page': ({ db }) =>
      authors(db).findAndCount({ relations: { books: true }, take: 1, order: { id: 'ASC', books: { id: 'ASC' } } }),
    'relations in separate queries': ({ db }) =>
      books(db).find({ relations: { author: true }, relationLoadStrategy: 'query', order: { id: 'ASC' } }),
    'counts and sums': ({ db }) => Promise.all([books(db).count(), books(db).existsBy({ id: 9 }), books(db).sum('id')]),
    'a pessimistic lock': ({ db }) => authors(db).findOne({ where: { id: 1 }, lock: { mode: 'pessimistic_write' } }),
    'the find option transaction': ({ db }) => authors(db).find({ transaction: true, order: { id: 'ASC' } }),
    async 'a builder that is changed and run again'({ db }) {
      const builder = books(db).createQueryBuilder('book').where({ id: 1 });
      return Promise.all([builder.getRawMany(), builder.orWhere({ id: 2 }).getCount()]);
    },
    'a caught EntityNotFoundError': ({ db }) =>
      books(db)
        .delete(1)
        .then(() => attempt(() => books(db).findOneByOrFail({ id: 1 }))),
    'a caught duplicate': isMySql ? catchDuplicate : refused(LET_ERROR_PASS, catchDuplicate),
    'a cascade that fails': ({ db }) => authors(db).save(createAuthor('Atlas')),
    'a caught cascade': refused(LET_ERROR_PASS, ({ db }) => attempt(() => authors(db).save(createAuthor('Atlas')))),
    'a caught cascade in an inner transaction': ({ db }) =>
      attempt(() => db.transaction((inner) => authors(inner).save(createAuthor('Atlas')))).then(() =>
        authors(db).count(),
      ),
    'nested inner transactions': ({ db }) =>
      db.transaction(async (inner) => [await failInner(inner), (await books(inner).delete(2)).affected]),
    'a subscriber that writes': subscribe(
      () => ({ listenTo: () => 'author', afterInsert: ({ manager }) => books(manager).save({ id: 9, title: 'Log' }) }),
      WRITES['save() with a cascade'],
    ),
    'a subscriber that reads the data of a save()': subscribe(
      ({ log }) => ({ beforeUpdate: ({ queryRunner }) => log(queryRunner.data) }),
      async ({ db }) => {
        await authors(db).save({ id: 1, name: 'Amy' }, { data: { user: 7 } });
        await authors(db).save({ id: 2, name: 'Bob' });
      },
    ),
    'a subscriber that loads': subscribe(
      () => ({
        listenTo: () => 'author',
        afterLoad: async (author, { manager }) => (author.count = await books(manager).count()),
      }),
      ({ db }) => authors(db).find({ order: { id: 'ASC' } }),
    ),
    'a subscriber that rejects a write before it is sent, and the error is caught': subscribe(
      () => ({ beforeInsert: () => Promise.reject(FAILURE) }),
      ({ db }) => attempt(() => authors(db).save(createAuthor())).then(() => WRITES['delete()']({ db })),
    ),
    'a subscriber that throws after a write, and the error is caught': refused(
      LET_ERROR_PASS,
      subscribe(
        () => ({ afterInsert: () => Promise.reject(FAILURE) }),
        ({ db }) => attempt(() => authors(db).save(createAuthor())),
      ),
    ),
    'the events of a savepoint': differs(
      'Subscribers do not see savepoints',
      { events: [{ published: ['book', 'book'] }] },
      subscribe(createPublisher, ({ db }) =>
        failInner(db).then(() => db.transaction((inner) => WRITES['delete()']({ db: inner }))),
      ),
    ),
    'the transaction of a query runner': refused(USE_LOCK_ALONE, async ({ orm }) => {
      const runner = orm.client.createQueryRunner();
      try {
        await runner.connect();
        await runner.startTransaction();
        await books(runner.manager).delete(1);
        await runner.commitTransaction();
      } catch (error) {
        await runner.rollbackTransaction();
        throw error;
      } finally {
        await runner.release();
      }
    }),
    async 'a query runner that has started nothing'({ orm }) {
      const runner = orm.client.createQueryRunner();
      return runner.release().then(() => runner.isTransactionActive);
    },
  };
}
