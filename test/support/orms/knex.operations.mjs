// The operations of the differential suite for Knex.
import { attempt, FAILURE, LET_ERROR_PASS, refused, USE_LOCK_ALONE } from './helpers.mjs';

const createBooks = (...titles) => titles.map((title, index) => ({ id: index + 3, title }));
/** Returns an operation that writes, and then reads the books. */
const write =
  (query) =>
  async ({ db }) => (await query(db), db('book').orderBy('id'));

export function getOperations(isMySql) {
  const catchDuplicate = ({ db }) => attempt(() => db('book').insert(createBooks('Atlas')));
  return {
    'insert()': write((db) => db('book').insert(createBooks('Clouds', 'Dunes'))),
    'an upsert': write((db) => db('book').insert({ id: 1, title: 'Maps' }).onConflict('id').merge()),
    'update() and delete()': async ({ db }) => [
      await db('book').update({ author_id: 2 }),
      await db('author').where({ id: 1 }).delete(),
    ],
    'a join': ({ db }) => db('book').join('author', 'author.id', 'author_id').select('title', 'name').orderBy('title'),
    'first(), pluck() and count()': ({ db }) =>
      Promise.all([db('book').where({ id: 2 }).first(), db('book').orderBy('id').pluck('id'), db('book').count()]),
    'a row lock': ({ db }) => db('author').where({ id: 1 }).forUpdate(),
    'the schema builder': ({ db }) => db.schema.hasColumn('book', 'title'),
    'the events of a query': ({ db, log }) =>
      db('book')
        .delete()
        .on('query', ({ sql }) => log(sql)),
    'batchInsert()': write((db) => db.batchInsert('book', createBooks('Clouds', 'Dunes'), 1)),
    'a caught batchInsert()': write((db) => attempt(() => db.batchInsert('book', createBooks('Clouds', 'Atlas'), 1))),
    'a duplicate': write((db) => db('book').insert(createBooks('Atlas'))),
    'a caught duplicate': isMySql ? catchDuplicate : refused(LET_ERROR_PASS, catchDuplicate),
    'transacting()': write((db) => db.transaction((trx) => db('book').transacting(trx).delete())),
    'a caught inner transaction': write((db) =>
      attempt(() =>
        db.transaction((trx) =>
          trx('book')
            .delete()
            .then(() => Promise.reject(FAILURE)),
        ),
      ),
    ),
    'a manual transaction': refused(USE_LOCK_ALONE, async ({ db }) => {
      const trx = await db.transaction();
      try {
        await trx('book').delete();
        await trx.commit();
      } catch (error) {
        await trx.rollback();
        throw error;
      }
    }),
    'transactionProvider()': refused(USE_LOCK_ALONE, async ({ db }) =>
      (await db.transactionProvider()())('book').delete(),
    ),
    'a callback that commits by hand': refused(USE_LOCK_ALONE, ({ db }) =>
      db.transaction((trx) => void trx('book').delete().then(trx.commit).catch(trx.rollback)),
    ),
    'a callback that rolls back by hand': refused(/throw an error to roll it back/, ({ db }) =>
      db.transaction((trx) =>
        trx('book')
          .delete()
          .then(() => trx.rollback()),
      ),
    ),
  };
}
