import { describe, expect, it } from '@jest/globals';
import { checkIsolationLevel, checkStatement, REFUSALS } from '../../../../lib/features/transactions/refusals.js';

const DIALECTS = ['postgres', 'mysql', 'sqlite'] as const;

describe('checkStatement', () => {
  it.each(['BEGIN', 'begin isolation level serializable', 'START  TRANSACTION'])(
    'refuses %j as a manual transaction',
    (sql) => {
      for (const dialect of DIALECTS) expect(checkStatement(sql, dialect)).toBe(REFUSALS.manual);
    },
  );

  it.each([
    "PREPARE TRANSACTION 'a'",
    'COMMIT;',
    'END',
    'ABORT',
    'ROLLBACK',
    'ROLLBACK WORK',
    "INSERT INTO a VALUES ('b'); COMMIT",
    '\n /* one\n two */ -- three\n commit',
  ])('refuses %j, which ends a transaction', (sql) => {
    for (const dialect of DIALECTS) expect(checkStatement(sql, dialect)).toBe(REFUSALS.endedByCode);
  });

  it.each([
    "SELECT 'commit'",
    '/* COMMIT */ SELECT 1',
    '-- COMMIT\nSELECT 1',
    'UPDATE a SET b = CASE WHEN c THEN 1\nEND',
    'SELECT \'a; commit\', "b; begin"',
    'SAVEPOINT a',
    'RELEASE SAVEPOINT a',
    'ROLLBACK TO SAVEPOINT a',
    'ROLLBACK WORK TO a',
    '(SELECT 1) UNION (SELECT 2);',
    "SET @a = 'autocommit'",
    'SELECT /*!40001 SQL_NO_CACHE */ 1',
    'CREATE TEMPORARY TABLE a (b int)',
    'DROP TEMPORARY TABLE a',
  ])('allows %j', (sql) => {
    for (const dialect of DIALECTS) expect(checkStatement(sql, dialect)).toBeUndefined();
  });

  it('reads strings as the database does', () => {
    expect(checkStatement("SELECT 'a\\'; commit'", 'mysql')).toBeUndefined();
    expect(checkStatement("SELECT 'a\\'; commit", 'postgres')).toBe(REFUSALS.endedByCode);
    expect(checkStatement('DO $a$ DECLARE b int; BEGIN NULL; END $a$', 'postgres')).toBeUndefined();
  });

  it.each([
    ['create table a (b int)', 'CREATE'],
    ['DROP TABLE a', 'DROP'],
    ['ALTER TABLE a ADD b int', 'ALTER'],
    ['RENAME TABLE a TO b', 'RENAME'],
    ['/* reset */ TRUNCATE a', 'TRUNCATE'],
    ['LOCK TABLES a WRITE', 'LOCK'],
    ['SELECT 1; call transfer(1)', 'CALL'],
    ['/*!50000 CALL transfer() */', 'CALL'],
    ['EXECUTE prepared', 'EXECUTE'],
    ['SET @a = 1, SESSION autocommit = 1', 'SET'],
    ['BEGIN NOT ATOMIC SELECT 1; END', 'BEGIN'],
  ])('refuses %j only on MySQL, which could commit', (sql, command) => {
    expect(checkStatement(sql, 'mysql')).toContain(`this ${command} statement, because MySQL could commit`);
    for (const dialect of ['postgres', 'sqlite'] as const) expect(checkStatement(sql, dialect)).toBeUndefined();
  });
});

describe('checkIsolationLevel', () => {
  it.each([
    ['READ UNCOMMITTED', undefined],
    ['READ COMMITTED', undefined],
    ['ReadCommitted', 'SERIALIZABLE'],
    ['repeatable read', 'RepeatableRead'],
    ['RepeatableRead', 'serializable'],
    ['Serializable', 'SERIALIZABLE'],
  ])('allows %s in a transaction whose level is %s', (requested, actual) => {
    expect(checkIsolationLevel(requested, actual, 'postgres')).toBeUndefined();
  });

  it.each([
    ['RepeatableRead', undefined, 'REPEATABLE READ'],
    ['repeatable read', 'READ COMMITTED', 'REPEATABLE READ'],
    ['read committed', 'REPEATABLE READ', 'READ COMMITTED'],
    ['serializable', undefined, 'SERIALIZABLE'],
    ['SERIALIZABLE', 'RepeatableRead', 'SERIALIZABLE'],
  ])('refuses %s in a transaction whose level is %s, and names the option', (requested, actual, level) => {
    expect(checkIsolationLevel(requested, actual, 'postgres')).toContain(`transaction: { isolationLevel: '${level}' }`);
  });
});
