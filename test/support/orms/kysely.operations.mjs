// The operations of the differential suite for Kysely.
import { CamelCasePlugin } from 'kysely';
import { attempt, differs, LET_ERROR_PASS, refused, USE_LOCK_ALONE } from './helpers.mjs';

const selectBooks = (db) => db.selectFrom('book').selectAll().orderBy('id');
const insertBook = (db, title) => db.insertInto('book').values({ id: 3, title }).execute();

export function getOperations(isMySql) {
  const catchDuplicate = ({ db }) => attempt(() => insertBook(db, 'Atlas'));
  return {
    'insertInto()': ({ db }) => insertBook(db, 'Clouds'),
    'updateTable()': ({ db }) => db.updateTable('book').set({ author_id: 2 }).executeTakeFirst(),
    'deleteFrom()': ({ db }) => db.deleteFrom('book').where('id', '=', 1).executeTakeFirst(),
    'a join': ({ db }) => db.selectFrom('book').innerJoin('author', 'author.id', 'author_id').select('name').execute(),
    'a row lock': ({ db }) => selectBooks(db).forUpdate().execute(),
    'a plugin': ({ db }) => selectBooks(db.withPlugin(new CamelCasePlugin())).execute(),
    'a compiled query': async ({ db }) => (await db.executeQuery(selectBooks(db).compile())).rows,
    'parallel queries': ({ db }) => Promise.all([insertBook(db, 'Clouds'), selectBooks(db).execute()]),
    'a caught NoResultError': ({ db }) => attempt(() => selectBooks(db).where('id', '=', 9).executeTakeFirstOrThrow()),
    'a duplicate': ({ db }) => insertBook(db, 'Atlas'),
    'a caught duplicate': isMySql ? catchDuplicate : refused(LET_ERROR_PASS, catchDuplicate),
    'an inner transaction': differs('Inner transactions work with each ORM', { result: 3 }, async ({ db }) => {
      await attempt(() => db.transaction().execute((inner) => insertBook(inner, 'Atlas')));
      await db.transaction().execute((inner) => insertBook(inner, 'Clouds'));
      return (await selectBooks(db).execute()).length;
    }),
    'a manual transaction': refused(USE_LOCK_ALONE, ({ db }) => db.startTransaction().execute()),
  };
}
