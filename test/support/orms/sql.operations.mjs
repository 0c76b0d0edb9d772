// The operations of the differential suite that each ORM sends as plain SQL.
import { attempt, LET_ERROR_PASS, refused, USE_LOCK_ALONE } from './helpers.mjs';

const INSERT = "INSERT INTO author (id, name) VALUES (3, 'Cem')";
const DUPLICATE = "INSERT INTO author (id, name) VALUES (4, 'Ann')";
const NAMES = 'SELECT name FROM author ORDER BY id';

/** Returns an operation that sends the statements, and returns the result of the last one. */
const send =
  (...statements) =>
  async ({ db, orm }) => {
    let result;
    for (const text of statements) result = await orm.sql(db, text);
    return result;
  };

async function catchDuplicate({ db, orm }) {
  await orm.sql(db, INSERT);
  return attempt(() => orm.sql(db, DUPLICATE));
}

export function getSqlOperations(isMySql) {
  return {
    'SQL: a write and a read': send(INSERT, NAMES),
    'SQL: an error that is not caught': send(INSERT, DUPLICATE),
    'SQL: a caught error': isMySql ? catchDuplicate : refused(LET_ERROR_PASS, catchDuplicate),
    'SQL: a row lock': send('SELECT name FROM author WHERE id = 1 FOR UPDATE'),
    'SQL: a common table expression': send(INSERT, `WITH names AS (${NAMES}) SELECT max(name) AS last FROM names`),
    async 'SQL: a read after a row lock sees what was committed before that lock'({ db, orm, outside }) {
      await outside("UPDATE book SET title = 'Committed' WHERE id = 1");
      await orm.sql(db, 'SELECT name FROM author WHERE id = 1 FOR UPDATE');
      const rows = await orm.sql(db, 'SELECT title FROM book WHERE id = 1');
      await outside("UPDATE book SET title = 'Atlas' WHERE id = 1");
      return rows;
    },
    async 'SQL: a second read after a commit of another connection'({ db, orm, outside }) {
      await orm.sql(db, NAMES);
      await outside(INSERT);
      return orm.sql(db, NAMES);
    },
    'SQL: BEGIN': refused(USE_LOCK_ALONE, send(INSERT, 'BEGIN')),
    'SQL: COMMIT': refused(/Return to commit it/, send(INSERT, 'COMMIT')),
    ...(isMySql
      ? {
          'SQL: a session variable': send('SET @tenant = 7', 'SELECT CAST(@tenant AS CHAR) AS tenant'),
          'SQL: CALL': refused(USE_LOCK_ALONE, send(INSERT, 'CALL transfer()')),
          'SQL: a change of the schema': refused(USE_LOCK_ALONE, send(INSERT, 'CREATE TABLE other (id int)')),
          'SQL: autocommit': refused(USE_LOCK_ALONE, send(INSERT, 'SET autocommit = 1')),
        }
      : {
          'SQL: SET LOCAL': send("SET LOCAL app.tenant = '7'", "SELECT current_setting('app.tenant') AS tenant"),
          'SQL: a savepoint': send('SAVEPOINT own', INSERT, 'ROLLBACK TO SAVEPOINT own', NAMES),
          'SQL: a constraint that fails at the commit': send(
            'CREATE TEMPORARY TABLE once (id int UNIQUE DEFERRABLE INITIALLY DEFERRED) ON COMMIT DROP',
            INSERT,
            'INSERT INTO once VALUES (1), (1)',
          ),
        }),
  };
}
