// The operations of the differential suite for Prisma.
import { attempt, differs, FAILURE, LET_ERROR_PASS, refused } from './helpers.mjs';

const createAuthor = (db, books) => db.author.create({ data: { id: 3, name: 'Cem', books }, include: { books: true } });
const MISSING_BOOK = { connect: { id: 404 } };

export function getOperations(isMySql, { hasSavepoints }) {
  const catchDuplicate = ({ db }) =>
    attempt(() => db.author.create({ data: { id: 3, name: 'Ann', books: undefined } }));
  const runInner = ({ db }) => db.$transaction((inner) => inner.book.delete({ where: { id: 1 } }));
  const catchInner = (body) => {
    const run = ({ db }) => attempt(() => db.$transaction(body)).then(() => db.book.count());
    return hasSavepoints ? run : refused(LET_ERROR_PASS, run);
  };
  return {
    // Prisma 6 never returns the connection of a failed commit to its pool.
    ...(!hasSavepoints && { 'SQL: a constraint that fails at the commit': undefined }),
    'a nested create': ({ db }) => createAuthor(db, { create: { id: 3, title: 'Clouds' } }),
    'a nested update': ({ db }) => db.author.update({ where: { id: 1 }, data: { books: { set: [{ id: 2 }] } } }),
    'createMany()': ({ db }) => db.book.createMany({ data: [3, 4].map((id) => ({ id, title: `Part ${id}` })) }),
    'upsert()': ({ db }) => db.book.upsert({ where: { id: 3 }, create: { id: 3, title: 'Clouds' }, update: {} }),
    'updateMany() and deleteMany()': async ({ db }) => [
      await db.book.updateMany({ data: { authorId: 2 } }),
      await db.author.deleteMany({ where: { id: 1 } }),
    ],
    'a read with relations': ({ db }) => db.author.findMany({ include: { books: true }, orderBy: { id: 'asc' } }),
    'the fluent API': ({ db }) => db.book.findUnique({ where: { id: 1 } }).author(),
    'parallel findUnique()': ({ db }) => Promise.all([1, 2, 9].map((id) => db.book.findUnique({ where: { id } }))),
    'groupBy()': ({ db }) => db.book.groupBy({ by: ['authorId'], _count: true }),
    'a tagged template': ({ db }) => db.$executeRaw`DELETE FROM book WHERE id = ${1}`,
    'a caught update of a missing row': ({ db }) =>
      attempt(() => db.book.update({ where: { id: 404 }, data: { title: 'None' } })).then(() => db.book.deleteMany()),
    'a caught findUniqueOrThrow()': ({ db }) => attempt(() => db.book.findUniqueOrThrow({ where: { id: 404 } })),
    'a caught duplicate': isMySql ? catchDuplicate : refused(LET_ERROR_PASS, catchDuplicate),
    'a nested write that fails': ({ db }) => createAuthor(db, MISSING_BOOK),
    'a caught nested write': refused(LET_ERROR_PASS, ({ db }) => attempt(() => createAuthor(db, MISSING_BOOK))),
    'a caught nested upsert': refused(LET_ERROR_PASS, ({ db }) =>
      attempt(() =>
        db.author.upsert({
          where: { id: 1 },
          create: { id: 1, name: 'Ann' },
          update: { name: 'Amy', books: MISSING_BOOK },
        }),
      ),
    ),
    'a caught nested write in an inner transaction': catchInner((inner) => createAuthor(inner, MISSING_BOOK)),
    'a caught inner transaction': catchInner((inner) => inner.book.deleteMany().then(() => Promise.reject(FAILURE))),
    'an inner transaction': hasSavepoints
      ? runInner
      : differs('Inner transactions work with each ORM', { result: { id: 1, title: 'Atlas', authorId: 1 } }, runInner),
  };
}
