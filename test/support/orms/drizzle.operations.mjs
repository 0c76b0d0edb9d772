// The operations of the differential suite for Drizzle.
import { count, eq, sql } from 'drizzle-orm';
import { int, mysqlTable, varchar as mySqlVarchar } from 'drizzle-orm/mysql-core';
import { integer, pgTable, varchar } from 'drizzle-orm/pg-core';
import { attempt, LET_ERROR_PASS, refused } from './helpers.mjs';

export function getOperations(isMySql) {
  const [table, number, text] = isMySql ? [mysqlTable, int, mySqlVarchar] : [pgTable, integer, varchar];
  const authors = table('author', { id: number(), name: text({ length: 40 }) });
  const books = table('book', { id: number(), title: text({ length: 40 }), authorId: number('author_id') });
  const readBooks = (db) => db.select().from(books).orderBy(books.id);
  /** Returns an operation that writes, and then reads the books. The results of writes depend on the connection. */
  const write =
    (query) =>
    async ({ db }) => (await query(db), readBooks(db));
  const insertDuplicate = (db) => db.insert(books).values({ id: 3, title: 'Atlas' });
  const catchDuplicate = ({ db }) => attempt(() => insertDuplicate(db));
  const changes = { set: { title: 'Maps' } };
  return {
    'insert()': write((db) => db.insert(books).values([3, 4].map((id) => ({ id, title: `Part ${id}` })))),
    'an upsert': write((db) => {
      const insert = db.insert(books).values({ id: 1, title: 'Maps' });
      return isMySql
        ? insert.onDuplicateKeyUpdate(changes)
        : insert.onConflictDoUpdate({ target: books.id, ...changes });
    }),
    'update()': write((db) => db.update(books).set({ authorId: 2 })),
    'delete()': write((db) => db.delete(books).where(eq(books.id, 1))),
    'a join': ({ db }) => db.select().from(books).leftJoin(authors, eq(authors.id, books.authorId)).orderBy(books.id),
    counts: ({ db }) => Promise.all([db.$count(books), db.select({ all: count() }).from(authors)]),
    'a row lock': ({ db }) => readBooks(db).for('update'),
    'a prepared query': ({ db }) =>
      db
        .select()
        .from(books)
        .where(eq(books.id, sql.placeholder('id')))
        .prepare('book')
        .execute({ id: 2 }),
    'a duplicate': write(insertDuplicate),
    'a caught duplicate': isMySql ? catchDuplicate : refused(LET_ERROR_PASS, catchDuplicate),
    'a caught duplicate in an inner transaction': write((db) => attempt(() => db.transaction(insertDuplicate))),
    'nested inner transactions': write((db) =>
      db.transaction((inner) => inner.transaction((last) => last.delete(books))),
    ),
    'rollback() of an inner transaction': write((db) =>
      attempt(() => db.transaction((inner) => inner.delete(books).then(() => inner.rollback()))),
    ),
    'an inner transaction that asks to be read-only': write((db) =>
      db.transaction((inner) => inner.delete(books), { accessMode: 'read only' }),
    ),
  };
}
