import { afterEach, describe, expect, it, jest } from '@jest/globals';
import pg from 'pg';
import { MysqlStore } from '../../../../lib/backends/mysql/mysql.store.js';
import { PostgresStore } from '../../../../lib/backends/postgres/postgres.store.js';
import { LockConfigError } from '../../../../lib/core/index.js';

/** Demands for TLS that neither client understands. */
const FOREIGN_DEMANDS = [
  'ssl-mode=REQUIRED',
  'sslMode=VERIFY_IDENTITY',
  'ssl_mode=verify_ca',
  'sslaccept=strict',
  'tls=true',
  'tls=skip-verify',
  'useSSL=true',
  'requireSSL=true',
  'ssl-ca=/ca.pem',
  'ssl=require',
];

function expectRefusal(open: () => unknown, advice: RegExp): void {
  expect(open).toThrow(LockConfigError);
  expect(open).toThrow(advice);
  expect(open).not.toThrow(/swordfish/);
}

describe('the url of PostgreSQL', () => {
  it.each([
    'postgres://user:swordfish@/shop?host=/cloudsql/project:region:instance',
    'postgresql:///shop?host=/var/run/postgresql',
    'postgres://%2Fvar%2Frun%2Fpostgresql/shop',
    'socket:/var/run/postgresql?db=shop',
    '/var/run/postgresql shop',
    'pg://host/shop',
    'postgres://host/shop?sslmode=verify-full&channel_binding=require',
    'postgres://host/shop?sslmode=disable&sslsni=1',
    'postgres://host/shop?ssl=true',
  ])('may be %s', (url) => new PostgresStore({ url }).close());

  it.each([...FOREIGN_DEMANDS, 'sslmode=disable&ssl=true'])('is refused with %s', (query) => {
    expectRefusal(() => new PostgresStore({ url: `postgres://user:swordfish@host/shop?${query}` }), /sslmode=verify/);
  });

  it('is refused if pg cannot parse it', () => {
    expectRefusal(() => new PostgresStore({ url: 'postgres://user:swordfish@host:port/shop' }), /url is invalid/);
  });
});

describe('a search path of PostgreSQL', () => {
  const { env } = process;
  afterEach(() => {
    process.env = env;
    delete pg.defaults.options;
  });

  it.each<[string, (config: pg.ClientConfig) => unknown]>([
    ['PGOPTIONS', () => (process.env = { ...env, PGOPTIONS: '-c search_path=staging' })],
    ['the defaults of pg', () => (pg.defaults.options = '-c search_path=staging')],
    ['upper case', (config) => (config.options = '-c SEARCH_PATH=staging')],
    ['a second setting', (config) => (config.options = '-c search_path=public -c search_path=staging')],
  ])('in %s is refused, unless the table names its schema', async (_name, configure) => {
    const options = { password: 'swordfish' };
    configure(options);
    expectRefusal(() => new PostgresStore({ options }), /search_path of the connection \(staging\)/);
    await new PostgresStore({ options, table: 'staging.locks' }).close();
  });

  it('that the hook of a pool may set is refused, unless the table names its schema', async () => {
    const options = { password: 'swordfish', onConnect: () => undefined };
    expectRefusal(() => new PostgresStore({ options }), /onConnect/);
    await new PostgresStore({ options, table: 'staging.locks' }).close();
  });
});

describe('the url of MySQL', () => {
  it.each([
    'mysql://user@localhost/shop?socketPath=/run/mysqld/mysqld.sock',
    'mysql2://host/shop',
    'mysql://host/shop?ssl={"verifyIdentity":true}',
    'mysql://host/shop?ssl=false',
  ])('may be %s', (url) => new MysqlStore({ url }).close());

  it.each([...FOREIGN_DEMANDS, 'sslmode=require', 'ssl=true'])('is refused with %s', (query) => {
    // mysql2 prints a warning about each parameter that it does not know.
    const warn = jest.spyOn(console, 'error').mockImplementation(() => undefined);
    expectRefusal(() => new MysqlStore({ url: `mysql://user:swordfish@host/shop?${query}` }), /ssl/i);
    warn.mockRestore();
  });
});
