import { afterEach, beforeEach, expect, it } from '@jest/globals';
import { LockConfigError, LockManager } from 'nestjs-locked';
import { fence, fenceTableSql } from 'nestjs-locked/transactions';
import { BrokenBackend } from '../../../demo/break-the-lock/broken.backend.js';
import { type Database } from '../../../demo/break-the-lock/database.js';
import { openDatabase } from '../../../demo/break-the-lock/open-database.js';
import { runFenced } from '../../support/applications/run-fenced.js';
import { describeDatabases } from './databases.js';

const TABLE = 'nestjs_locked_fences';

const KEYS = [
  ...[
    'order',
    'Order',
    'order ',
    ' order',
    'order\0',
    'order\\0',
    'order\\\\0',
    'order\n',
    "order'",
    'order"',
    'order?',
  ],
  ...['user:李', 'user:王', 'user:😀', 'user:😁', 'user:Łukasz', 'user:Šukasz', 'user:Zoë', 'user:Zoe\u0308', 'user:?'],
  ...['base64:b3JkZXIg', 'b3JkZXIg', '$1', 'x'.repeat(1024), '李'.repeat(341), '王'.repeat(341)],
];

/** Connections that send text in another way, as an addition to the URL and a statement. */
const CONNECTIONS = {
  mysql: [
    ['?charset=latin1', 'SELECT 1'],
    ['?charset=UTF8_GENERAL_CI', 'SELECT 1'],
    ['', 'SET collation_connection = utf16_general_ci'],
    ['', "SET sql_mode = 'NO_BACKSLASH_ESCAPES'"],
  ],
  postgres: [
    ['?client_encoding=LATIN1', 'SELECT 1'],
    ['?client_encoding=SQL_ASCII', 'SELECT 1'],
  ],
  sqlite: [],
} as const;

const ENCODINGS = {
  mysql: ['CHARACTER SET latin1', 'CHARACTER SET utf16'],
  postgres: ["ENCODING 'LATIN1' TEMPLATE template0", "ENCODING 'SQL_ASCII' TEMPLATE template0"],
  sqlite: [],
} as const;

describeDatabases('the table of fencing tokens', (current, url) => {
  const broken = new BrokenBackend();
  let opened: { close(): Promise<unknown> }[] = [];
  beforeEach(async () => {
    await current().query(`DROP TABLE IF EXISTS ${TABLE}`);
    await current().query(fenceTableSql(current().dialect));
  });
  afterEach(async () => {
    for (const each of opened.toReversed()) await each.close();
    opened = [];
  });

  /** Opens another database of the server, or the same one as another user. */
  const open = ({ name = /\w+$/.exec(url())![0], user = /\w+(?=@)/.exec(url())![0], suffix = '' }): Database => {
    const database = openDatabase(url().replace(/\w+(@.*\/)\w+$/, (_, host) => user + host + name + suffix));
    opened.push(database);
    return database;
  };
  const replica = (): LockManager => {
    const locks = new LockManager({ backend: broken, drainMs: 0 });
    opened.push(locks);
    return locks;
  };
  const use = (key: string, database = current(), locks = replica()): Promise<unknown> =>
    locks.run(key, () => runFenced(database, {}, () => 'done'));
  const missing = (table = TABLE): object => ({
    name: 'LockConfigError',
    message: expect.stringContaining(
      `does not exist. Run the result of fenceTableSql() in a migration: ${fenceTableSql(current().dialect, table)}`,
    ),
  });

  it('is reported as missing if it disappears while the application runs, until it is back', async () => {
    const locks = replica();
    expect(await use('wallet', current(), locks)).toBe('done');
    await current().query(`DROP TABLE ${TABLE}`);
    await expect(use('wallet', current(), locks)).rejects.toMatchObject(missing());
    await current().query(fenceTableSql(current().dialect));
    expect(await use('wallet', current(), locks)).toBe('done');
  });

  it('has the time of the last use, so that old rows can be deleted', async () => {
    const readKeys = async (): Promise<unknown[]> =>
      (await current().query(`SELECT lock_key FROM ${TABLE} ORDER BY lock_key`)).map((row) => row['lock_key']);
    for (const key of ['old', 'used']) await use(key);
    await current().query(`UPDATE ${TABLE} SET updated_at = now() - INTERVAL '31' DAY`);
    for (const key of ['new', 'used']) await use(key);
    await current().query(`DELETE FROM ${TABLE} WHERE updated_at < now() - INTERVAL '30' DAY`);
    expect(await readKeys()).toEqual(['new', 'used']);
    for (const key of ['old', 'used']) expect(await use(key)).toBe('done');
    expect(await readKeys()).toEqual(['new', 'old', 'used']);
  });

  it('is reported as missing if the client wraps the error of the database, as Sequelize does', async () => {
    const { dialect } = current();
    const query = (sql: string, values: string[]): Promise<unknown> =>
      current()
        .query(sql, values)
        .catch((parent: Error) => {
          throw Object.assign(new Error(parent.message), { parent });
        });
    const fencing = replica().run('wallet', () =>
      current().transaction('READ COMMITTED', () => fence({ dialect, query }, { table: 'other' })),
    );
    await expect(fencing).rejects.toMatchObject(missing('other'));
  });

  it('has the token in the database of each tenant that a lock has fenced', async () => {
    const tenants: Database[] = [];
    for (const name of ['tenant_a', 'tenant_b']) {
      await current().query(`CREATE DATABASE ${name}`);
      tenants.push(open({ name }));
    }
    for (const tenant of tenants) await tenant.query(fenceTableSql(tenant.dialect));
    const [a, b] = tenants as [Database, Database];
    const lock = await replica().acquire('catalog');
    await runFenced(a, { lock }, () => runFenced(b, { lock }));
    for (const tenant of tenants) {
      const rows = await tenant.query(`SELECT lock_key FROM ${TABLE} WHERE token = ${lock.fencingToken}`);
      expect(rows).toEqual([{ lock_key: 'catalog' }]);
    }
  });

  it('needs only the rights SELECT, INSERT and UPDATE, and the error names them', async () => {
    const { dialect } = current();
    await current().query('CREATE DATABASE rights');
    const admin = open({ name: 'rights' });
    const setUp = {
      mysql: ['CREATE USER app', 'GRANT SELECT, INSERT, UPDATE ON rights.* TO app'],
      postgres: ['CREATE ROLE app LOGIN', `GRANT SELECT, INSERT, UPDATE ON ${TABLE} TO app`],
      sqlite: [],
    }[dialect];
    for (const sql of [fenceTableSql(dialect), ...setUp]) await admin.query(sql);
    const app = open({ name: 'rights', user: 'app' });
    // The first fence of a lock has other statements than the later ones.
    await replica().run('wallet', () => runFenced(app).then(() => runFenced(app)));

    await admin.query(`REVOKE UPDATE ON ${dialect === 'mysql' ? 'rights.*' : TABLE} FROM app`);
    // On MySQL, an open connection keeps its rights.
    const error = await use('wallet', open({ name: 'rights', user: 'app' })).catch((reason: unknown) => reason);
    expect(error).toBeInstanceOf(LockConfigError);
    expect(error).toMatchObject({
      message: expect.stringContaining('Grant it SELECT, INSERT and UPDATE'),
      cause: { message: expect.stringMatching(/denied/) },
    });
  });

  it('is not created by fence(), whose error has the statement for the migration', async () => {
    const fencing = replica().run('wallet', () => runFenced(current(), { table: 'other' }));
    await expect(fencing).rejects.toMatchObject(missing('other'));
    await expect(current().query('SELECT * FROM other')).rejects.toThrow(/exist/);
  });

  it('has a row of its own for each key, whatever its characters are', async () => {
    const held = [];
    for (const key of KEYS) held.push(await replica().acquire(key));
    // An earlier token is refused if a later one has the same row.
    for (const lock of held.toReversed()) await runFenced(current(), { lock });
    const rows = await current().query(`SELECT lock_key FROM ${TABLE}`);
    expect(rows).toHaveLength(KEYS.length);
    expect(rows.map((row) => row['lock_key'])).toContain('order');
  });

  it('refuses a late write over a connection that sends text in another way', async () => {
    const { dialect } = current();
    for (const [suffix, setting] of CONNECTIONS[dialect]) {
      const late = [];
      for (const key of KEYS) {
        late.push(await replica().acquire(key));
        await use(key);
      }
      const connection = open({ suffix });
      for (const lock of late) {
        const outcome = await runFenced(connection, { setting, lock }).then(
          () => 'accepted',
          (error: { reason?: string }) => error.reason ?? error,
        );
        expect({ suffix, setting, key: lock.key, outcome }).toMatchObject({ outcome: 'fenced' });
      }
    }
  });

  it('has a row of its own for each key in a database with another encoding', async () => {
    for (const [n, encoding] of ENCODINGS[current().dialect].entries()) {
      await current().query(`CREATE DATABASE encoding_${n} ${encoding}`);
      const database = open({ name: `encoding_${n}` });
      await database.query(fenceTableSql(database.dialect));
      for (const key of KEYS) await use(key, database);
      expect(await database.query(`SELECT lock_key FROM ${TABLE}`)).toHaveLength(KEYS.length);
    }
  });
});
