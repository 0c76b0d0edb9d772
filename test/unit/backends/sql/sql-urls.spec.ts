import { describe, expect, it, jest } from '@jest/globals';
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
