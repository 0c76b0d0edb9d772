// Runs the same code in the ORM's own transaction, on a client without an adapter, and with `transaction: true`.
// run-suite.mjs has the arguments.
//
// The file NAME.operations.mjs of an ORM exports `getOperations(isMySql, orm)`. An operation gets `{ db, orm, log, outside }`.
// `db` is the ORM's transaction in the first run, and the injected client in the second. `log` records an event, and
// `outside` sends SQL over another connection. The results, errors, events and stored rows must be equal, unless the
// operation is wrapped in `refused` or `differs` of helpers.mjs.
import assert from 'node:assert/strict';
import { AsyncResource } from 'node:async_hooks';
import { FAILURE, isMySql } from './helpers.mjs';
import { runSuite } from './run-suite.mjs';
import { getSqlOperations } from './sql.operations.mjs';

const CREATE_TABLES = [
  'CREATE TABLE IF NOT EXISTS author (id int PRIMARY KEY, name varchar(40) NOT NULL UNIQUE, deleted timestamp NULL)',
  'CREATE TABLE IF NOT EXISTS book (id int PRIMARY KEY, title varchar(40) NOT NULL UNIQUE, author_id int, ' +
    'FOREIGN KEY (author_id) REFERENCES author (id))',
];
const RESET_TABLES = [
  'DELETE FROM book',
  'DELETE FROM author',
  "INSERT INTO author (id, name) VALUES (1, 'Ann'), (2, 'Ben')",
  "INSERT INTO book VALUES (1, 'Atlas', 1), (2, 'Birds', 1)",
];

/** Returns the functions that restore and read the data, through a client that is in no transaction. */
async function openSqlData(orm) {
  const outside = AsyncResource.bind(async (text) => orm.sql(orm.client, text));
  for (const text of CREATE_TABLES) await outside(text);
  return {
    outside,
    async reset() {
      for (const text of RESET_TABLES) await outside(text);
    },
    read: async () => [
      await outside('SELECT id, name FROM author WHERE deleted IS NULL ORDER BY id'),
      await outside('SELECT * FROM book ORDER BY id'),
    ],
  };
}

const toPlain = (value) =>
  JSON.parse(JSON.stringify(value ?? null, (_name, part) => (typeof part === 'bigint' ? String(part) : part)));

/** Runs an operation in a transaction that returns or throws afterwards, and returns all that can be observed. */
async function observe(orm, data, transact, operation, shouldThrow) {
  await data.reset();
  const events = [];
  let result;
  const body = async (db) => {
    result = toPlain(await operation({ db, orm, outside: data.outside, log: (event) => void events.push(event) }));
    if (shouldThrow) throw FAILURE;
  };
  const { inRequest = (handle) => handle() } = orm;
  const error = await inRequest(() =>
    transact(body).then(
      () => undefined,
      (reason) => reason,
    ),
  );
  await orm.afterOperation?.();
  const outcome = error === undefined ? 'returned' : error === FAILURE ? 'thrown' : `${error.name} ${error.code}`;
  return { error, observed: { outcome, result, events: toPlain(events), stored: toPlain(await data.read()) } };
}

/** The client without an adapter, for each replica that has one. */
const plainClients = new WeakMap();

async function compare({ a, open, url, mode, key }, openData, { run, refusal, expected }) {
  // In the mode "storage", the queries of Mongoose join its own transaction.
  if (!plainClients.has(a)) plainClients.set(a, await open(url, { mode: mode === 'direct' ? 'storage' : mode }));
  const plain = plainClients.get(a);
  const data = await openData(plain);
  await data.reset();
  const initial = toPlain(await data.read());
  for (const shouldThrow of [false, true]) {
    const ours = await observe(a.orm, data, (body) => a.run(key, () => body(a.db)), run, shouldThrow);
    if (refusal !== undefined) {
      assert.deepEqual(ours.observed.stored, initial);
      if (ours.error !== FAILURE) assert.match(ours.error?.message ?? 'The call has succeeded', refusal);
      continue;
    }
    const own = await observe(plain, data, (body) => plain.transaction(body), run, shouldThrow);
    if (expected === undefined) {
      assert.deepEqual(ours.observed, own.observed);
      // A mistake in an operation would fail both runs in the same way.
      assert.doesNotMatch(own.observed.outcome, /^(Type|Reference|Assertion)Error/, own.error);
    } else if (!shouldThrow) {
      assert.notDeepEqual(ours.observed, own.observed);
      assert.deepEqual(ours.observed, { ...ours.observed, outcome: 'returned', ...expected }, ours.error);
    } else {
      assert.deepEqual(ours.observed.stored, initial);
    }
  }
}

await runSuite(async (_ownCases, { file, url, orm }) => {
  const { getOperations, openData = openSqlData } = await import(`./${file}.operations.mjs`);
  const operations = { ...(orm.sql && getSqlOperations(isMySql(url))), ...getOperations(isMySql(url), orm) };
  const toCase = (operation) => (context) =>
    compare(context, openData, typeof operation === 'function' ? { run: operation } : operation);
  return Object.fromEntries(
    Object.entries(operations)
      .filter(([, operation]) => operation !== undefined)
      .map(([name, operation]) => [name, toCase(operation)]),
  );
});
