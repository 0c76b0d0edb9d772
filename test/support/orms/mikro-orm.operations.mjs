// The operations of the differential suite for MikroORM.
import { LockMode } from '@mikro-orm/core';
import { attempt, differs, FAILURE, LET_ERROR_PASS, refused, USE_LOCK_ALONE } from './helpers.mjs';
import { decorate, decorators } from './mikro-orm.mjs';

const createAuthor = ({ db, orm }, title) =>
  db.create(orm.Author, { id: 3, name: 'Cem', books: [{ id: 3, title }] }).id;
const rename = async ({ db, orm }, name = 'Amy') => void ((await db.findOneOrFail(orm.Author, 1)).name = name);
const readNames = async ({ db, orm }) =>
  (await db.find(orm.Author, {}, { orderBy: { id: 'asc' } })).map(({ name }) => name);
/** Calls a helper that has a request context of its own. */
const callHelper = ({ orm }, helper) =>
  decorate({ db: orm.client }, async () => helper({ db: orm.client, orm }), decorators.CreateRequestContext())();

/** Returns an operation that runs with a subscriber of the transaction's own EntityManager. */
const subscribe = (createSubscriber, run) => (context) => {
  context.db.getContext().getEventManager().registerSubscriber(createSubscriber(context));
  return run(context);
};

export function getOperations(isMySql) {
  const catchDuplicate = ({ db, orm }) => attempt(() => db.insert(orm.Author, { id: 3, name: 'Ann' }));
  return {
    'a new entity with a cascade': (context) => createAuthor(context, 'Clouds'),
    'a changed entity': (context) => rename(context),
    'a flush': (context) =>
      rename(context)
        .then(() => context.db.flush())
        .then(() => readNames(context)),
    'an automatic flush before a query': (context) => (createAuthor(context, 'Clouds'), readNames(context)),
    'parallel flushes': ({ db, orm }) =>
      Promise.all([3, 4].map((id) => (db.create(orm.Book, { id, title: `Part ${id}` }), db.flush()))),
    'remove()': async ({ db, orm }) => void db.remove(await db.find(orm.Book, {})),
    populate: async ({ db, orm }) => (await db.findOneOrFail(orm.Author, 1, { populate: ['books'] })).books.length,
    'upsert()': async ({ db, orm }) => (await db.upsert(orm.Author, { id: 1, name: 'Amy' })).name,
    'native writes': async ({ db, orm }) => [
      await db.nativeUpdate(orm.Book, 1, { title: 'Maps' }),
      await db.nativeDelete(orm.Book, 2),
    ],
    'a query builder': ({ db, orm }) =>
      db.createQueryBuilder(orm.Book).select('title').orderBy({ id: 'asc' }).execute(),
    'a pessimistic lock': async ({ db, orm }) =>
      (await db.findOneOrFail(orm.Author, 1, { lockMode: LockMode.PESSIMISTIC_WRITE })).name,
    'clear()': (context) => rename(context).then(() => context.db.clear()),
    'a flush that fails at the end': (context) => createAuthor(context, 'Atlas'),
    'a caught NotFoundError': ({ db, orm }) => attempt(() => db.findOneOrFail(orm.Book, 404)),
    'a caught duplicate': isMySql ? catchDuplicate : refused(LET_ERROR_PASS, catchDuplicate),
    'a caught flush of a cascade': refused(LET_ERROR_PASS, async (context) => {
      createAuthor(context, 'Atlas');
      await attempt(() => context.db.flush());
      context.db.clear();
    }),
    'a caught flush that has waited for another one': refused(LET_ERROR_PASS, async (context) => {
      await rename(context);
      const first = context.db.flush();
      await new Promise(setImmediate);
      createAuthor(context, 'Atlas');
      await Promise.allSettled([first, context.db.flush()]);
      context.db.clear();
    }),
    'an inner transaction': (context) => context.db.transactional((db) => rename({ ...context, db })),
    'a caught inner transaction': (context) =>
      attempt(() => context.db.transactional(async (db) => createAuthor({ ...context, db }, 'Atlas'))).then(() =>
        readNames(context),
      ),
    async 'an entity that a failed inner transaction has changed'(context) {
      await readNames(context);
      await attempt(() =>
        context.db.transactional((db) => rename({ ...context, db }).then(() => Promise.reject(FAILURE))),
      );
    },
    'a helper with a request context that does not flush': (context) => callHelper(context, rename),
    'a helper with a request context that throws before its flush': (context) =>
      attempt(() => callHelper(context, (own) => (createAuthor(own, 'Clouds'), Promise.reject(FAILURE)))),
    'a subscriber': subscribe(
      ({ log }) => ({
        afterCreate: ({ entity }) => log(entity.id),
        afterFlush: () => log('flushed'),
        afterTransactionCommit: () => log('committed'),
        afterTransactionRollback: () => log('rolled back'),
      }),
      (context) => createAuthor(context, 'Clouds'),
    ),
    'a subscriber that writes': subscribe(
      ({ orm }) => ({ afterUpdate: ({ em }) => em.nativeDelete(orm.Book, 1) }),
      rename,
    ),
    'a fork': differs('All queries join', { result: ['Ann', 'Ben', 'Cem'] }, async ({ db, orm }) => {
      await db.insert(orm.Author, { id: 3, name: 'Cem' });
      return readNames({ db: db.fork(), orm });
    }),
    'a manual transaction': refused(USE_LOCK_ALONE, ({ db }) => db.fork().begin()),
    REQUIRES_NEW: refused(USE_LOCK_ALONE, ({ db }) => db.transactional(async () => 0, { propagation: 'requires_new' })),
  };
}
