import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { beforeAll, describe, expect, it, jest } from '@jest/globals';
import pg from 'pg';
import { PostgresStore } from '../../../lib/backends/postgres/postgres.store.js';
import { isLockError, LockConfigError } from '../../../lib/core/index.js';
import { COMMAND_TIMEOUT_MS } from '../../support/fake-timeouts.js';
import { until } from '../../support/until.js';
import { waitForStableCallCount, testChanges } from '../../support/suites/store-contract.js';
import {
  inOpenTransaction,
  openStore,
  createPool,
  server,
  stopTimers,
  waitForBlocked,
} from '../../support/postgres-setup.js';
import {
  A,
  afterTest,
  expectAdvice,
  startProxy,
  captureError,
  stallConnections,
  getWrittenVersion,
  watchKey,
} from '../../support/store-setup.js';
import { flushPromises } from '../../support/virtual-clock.js';

beforeAll(() =>
  server.admin.query(`CREATE ROLE "needs a password" LOGIN PASSWORD 'secret'; CREATE ROLE "not welcome" LOGIN`),
);

/** Runs as many queries at the same time, each on a connection of its own. Returns the ids of the connections. */
async function useAtOnce(shared: pg.Pool, connections: number): Promise<number[]> {
  const idOfOne = async (): Promise<number> => (await shared.query('SELECT pg_backend_pid() AS id')).rows[0].id;
  return Promise.all(Array.from({ length: connections }, idOfOne));
}

/** Lets the timeouts of all calls expire that have begun. It needs `stopTimers`. */
async function expireTimeouts(): Promise<void> {
  await flushPromises();
  jest.advanceTimersByTime(COMMAND_TIMEOUT_MS);
}

/** Lets the timeout of a call expire that gets no response, and returns its error. */
async function timeOut(call: Promise<unknown>): Promise<Error> {
  const error = captureError(call);
  await expireTimeouts();
  return error;
}

describe('a pool of PostgreSQL', () => {
  it('causes a LockConfigError if it is missing, or another option is invalid', () => {
    expect(() => new PostgresStore({ pool: undefined })).toThrow(LockConfigError);
    expect(() => openStore({ commandTimeoutMs: 0 })).toThrow(LockConfigError);
    expect(() => new PostgresStore({ url: server.url, pool: createPool() })).toThrow(/exactly one of url and pool/);
    const noUrl = (): PostgresStore => new PostgresStore({ url: 'user:secret@host' });
    expect(noUrl).toThrow(/^(?!.*secret).*url must begin with/);
  });

  it('is created for a url, and ended with the store', async () => {
    const store = openStore({ url: `${server.url}?application_name=own` });
    const notified = new Promise<void>((resolve) => store.watch!('own', resolve));
    expect(await store.write('own', A, null)).toMatchObject({ ok: true });
    await notified;
    expect(await server.connections('own')).toBeGreaterThan(0);
    await Promise.all([store.close(), store.close()]);
    await until('its connections are gone', async () => (await server.connections('own')) === 0);
  });

  it('leaves no statement behind that waits for it when the store is closed', async () => {
    const options = { url: server.url, table: 'not_yet_there', createTable: true, commandTimeoutMs: 60_000 };
    const store = new PostgresStore(options);
    // The table is created when the first statement has failed.
    const reading = captureError(store.read('key'));
    await store.close();
    const closedAt = performance.now();
    expect((await reading).message).toContain('the backend was closed');
    expect(performance.now() - closedAt).toBeLessThan(20_000);
  });

  it('is left open and unchanged when the store is closed', async () => {
    const borrowed = createPool();
    const listeners = (): number[] => borrowed.eventNames().map((event) => borrowed.listenerCount(event));
    const before = listeners();
    const store = openStore({ pool: borrowed });
    const notified = new Promise<void>((resolve) => store.watch!('key', resolve));
    await store.write('key', A, null);
    await notified;
    await store.close();
    // The pool may still be opening a connection for a statement that has used another one in the meantime.
    await until('all connections are idle', () => borrowed.idleCount === borrowed.totalCount);
    expect(listeners()).toEqual(before);
    expect((await borrowed.query('SELECT 1 AS one')).rows).toEqual([{ one: 1 }]);
  });

  it('loses no write if a connection was returned to it in the middle of a transaction', async () => {
    const one = createPool({ max: 1 });
    const store = openStore({ pool: one, listen: false });
    await store.read('key');
    const forgetful = await one.connect();
    await forgetful.query('BEGIN');
    forgetful.release();
    const written = await store.write('in a transaction', A, null);
    expect(written.ok).toBe(true);
    const others = openStore();
    expect(await others.read('in a transaction')).toMatchObject({ value: A });
  });

  it.each([
    ['before the store has used it', false],
    ['after the store has used it', true],
  ])('loses no write with pg before 8.21, if a connection was left in a transaction %s', async (key, isUsed) => {
    class OldClient extends pg.Client {
      override getTransactionStatus = undefined as unknown as pg.Client['getTransactionStatus'];
    }
    const old = createPool({ Client: OldClient, max: 1 });
    const store = openStore({ pool: old, listen: false });
    await (isUsed ? store : openStore()).read(key);
    await old.query('BEGIN');
    expect(await store.write(key, A, null)).toMatchObject({ ok: true });
    expect(await openStore().read(key)).toMatchObject({ value: A });
    expect([old.totalCount, old.idleCount]).toEqual([1, 1]);
  });

  it('causes an error after commandTimeoutMs if it has no free connection', async () => {
    stopTimers();
    const one = createPool({ max: 1 });
    const store = openStore({ pool: one });
    const held = await one.connect();
    const calls = Promise.all([captureError(store.read('busy')), captureError(store.write('busy', A, null))]);
    await expireTimeouts();
    const errors = await calls;
    for (const error of errors) expect(error.message).toContain('the pool provided no free or new connection');
    expect(errors.some(isLockError)).toBe(false);
    held.release();
    expect(await store.read('busy')).toBeNull();
    // Connections that came too late were returned.
    await until('no caller waits for a connection', () => one.waitingCount === 0 && one.idleCount === 1);
  });

  it('gets every connection back while the server ends half of them again and again', async () => {
    const shared = createPool({ max: 4, application_name: 'ended' });
    const store = openStore({ pool: shared, listen: false });
    const end = `SELECT pid, pg_terminate_backend(pid) FROM pg_stat_activity
      WHERE application_name = 'ended' AND random() < 0.5`;
    const ended: number[] = [];
    const readThrice = async (): Promise<void> => {
      for (let read = 0; read < 3; read += 1) await captureError(store.read('never written'));
    };
    for (let round = 0; round < 50; round += 1) {
      const callers = Array.from({ length: 8 }, readThrice);
      const { rows } = await server.admin.query<{ pid: number }>(end);
      ended.push(...rows.map(({ pid }) => pid));
      await Promise.all(callers);
    }
    expect(ended.length).toBeGreaterThan(0);
    const ending = 'SELECT FROM pg_stat_activity WHERE pid = ANY ($1)';
    await until('the connections have ended', async () => (await server.admin.query(ending, [ended])).rowCount === 0);
    await until('all connections are idle', () => shared.waitingCount === 0 && shared.idleCount === shared.totalCount);
    expect(await store.read('never written')).toBeNull();
  });

  it('costs one call if all its connections die in silence, whoever has used them', async () => {
    stopTimers();
    const proxy = await startProxy(server.port);
    const through = createPool({ port: proxy.port, max: 5 });
    await useAtOnce(through, 5);
    const store = openStore({ pool: through, listen: false });
    stallConnections(proxy);
    expect((await timeOut(store.read('never written'))).message).toContain('the server did not answer');
    // More than the pool has connections.
    const reads = Array.from({ length: 20 }, () => store.read('never written'));
    expect(await Promise.all(reads)).toEqual(reads.map(() => null));
  });

  it('uses no dead connection after an outage in which it could open no new one', async () => {
    stopTimers();
    const proxy = await startProxy(server.port);
    const sockets = new Set<Socket>();
    const silent = createServer((socket) => void sockets.add(socket.on('error', () => undefined)));
    await once(silent.listen(0, '127.0.0.1'), 'listening');
    const through = createPool({ port: proxy.port });
    await useAtOnce(through, 5);
    const store = openStore({ pool: through, listen: false });
    stallConnections(proxy);
    const { target } = proxy;
    proxy.target = (silent.address() as AddressInfo).port;
    await timeOut(store.read('never written'));
    const reads = Promise.all([1, 2, 3].map(() => captureError(store.read('never written'))));
    await until('each call and the cancel request try to open a connection', () => sockets.size === 4);
    // Each call waits for its new connection first, and then for a response on an old one.
    await expireTimeouts();
    await timeOut(reads);
    proxy.target = target;
    try {
      expect(await store.read('never written')).toBeNull();
    } finally {
      for (const socket of sockets) socket.destroy();
      silent.close();
    }
  });

  it('keeps the connections that have worked since a call without an answer was sent', async () => {
    stopTimers();
    const shared = createPool();
    const store = openStore({ pool: shared, listen: false });
    await store.read('never written');
    const old = await useAtOnce(shared, 4);
    const blocker = await inOpenTransaction('LOCK TABLE nestjs_locks');
    const unanswered = captureError(store.read('never written'));
    await waitForBlocked(1);
    const working = await useAtOnce(shared, 2);
    await expireTimeouts();
    expect((await unanswered).message).toContain('the server did not answer');
    await blocker.query('ROLLBACK');
    await Promise.all(Array.from({ length: 3 }, () => store.read('never written')));
    // Of the four old connections, one gave no answer, and one was idle.
    const now = await useAtOnce(shared, 3);
    expect(old.filter((id) => now.includes(id)).toSorted()).toEqual(working.toSorted());
  });

  it('keeps its last connection if the server accepts no new one', async () => {
    stopTimers();
    const proxy = await startProxy(server.port);
    const shared = createPool({ port: proxy.port });
    const store = openStore({ pool: shared, listen: false });
    await store.read('never written');
    await useAtOnce(shared, 3);
    const blocker = await inOpenTransaction('LOCK TABLE nestjs_locks');
    expect((await timeOut(store.read('never written'))).message).toContain('the server did not answer');
    await blocker.query('ROLLBACK');
    proxy.refuse();
    expect(await store.read('never written')).toBeNull();
    await useAtOnce(shared, 1);
  });

  it('is not exhausted by connections that were started while the server did not answer', async () => {
    stopTimers();
    const proxy = await startProxy(server.port);
    proxy.toClient.blackHole();
    const url = `postgres://postgres@127.0.0.1:${proxy.port}/postgres`;
    const store = openStore({ url });
    // More calls than the pool has connections.
    for (const connections of [9, 18]) {
      const reads = Promise.all(Array.from({ length: 9 }, () => captureError(store.read('never written'))));
      await until('each call has started a connection', () => proxy.accepted === connections);
      await timeOut(reads);
    }
    // The old connections have lost data and stay dead. New ones work.
    proxy.toClient.forward();
    expect(await store.read('never written')).toBeNull();
  });

  it('keeps a connection whose statement has failed', async () => {
    const one = createPool({ max: 1 });
    const store = openStore({ pool: one, createTable: false, listen: false, table: 'not_there' });
    const before = await useAtOnce(one, 1);
    expect(await captureError(store.read('key'))).toMatchObject({ code: 'LOCK_CONFIG' });
    expect(await useAtOnce(one, 1)).toEqual(before);
  });

  const secret = 'swordfish';
  it.each([
    ['a wrong password', { user: 'needs a password', password: secret }, 'Check user name, password'],
    ['no password', { user: 'needs a password' }, 'Check user name'],
    ['a user without access', { user: 'not welcome', password: secret }, 'pg_hba.conf'],
    ['a missing database', { database: 'nothing', password: secret }, 'the database does not exist'],
    ['a server without TLS', { ssl: true, password: secret }, 'Check the certificates, and the ssl option of the pool'],
  ])('causes a LockConfigError with advice and without secrets: %s', async (_name, config: pg.PoolConfig, advice) => {
    await expectAdvice(openStore({ pool: createPool(config) }).write('key', Buffer.from(secret), null), advice);
  });

  it('causes a LockConfigError that names the schema if the table cannot be created without it', async () => {
    await expectAdvice(openStore({ table: 'nowhere.locks' }).read('key'), 'the schema does not exist');
  });

  it('causes a LockConfigError if it was ended', async () => {
    const ended = server.pool();
    await ended.end();
    await expectAdvice(openStore({ pool: ended }).read('key'), 'End it after the application has closed its locks');
  });

  it('causes an error that is worth a retry if no server listens', async () => {
    const error = await captureError(openStore({ pool: createPool({ port: 1 }) }).read('key'));
    expect(isLockError(error)).toBe(false);
    expect(error.message).toContain('ECONNREFUSED');
  });
});

describe('changes in PostgreSQL', () => {
  testChanges(async () => {
    const cut = async (): Promise<void> => {
      const listening = `pg_stat_activity WHERE application_name = 'listens' AND query LIKE 'LISTEN%'`;
      expect((await server.admin.query(`SELECT pg_terminate_backend(pid) FROM ${listening}`)).rowCount).toBe(1);
    };
    return { store: openStore({ pool: createPool({ application_name: 'listens' }) }), writer: openStore(), cut };
  });

  it.each([1, 2])('are polled on a pool of %i, until the watch ends, and no connection is kept', async (max) => {
    stopTimers();
    const small = createPool({ max });
    const store = openStore({ pool: small });
    const seen = { calls: 0 };
    const unwatch = store.watch!('key', () => (seen.calls += 1));
    await flushPromises();
    jest.advanceTimersByTime(400);
    expect(seen.calls).toBe(4);
    expect(small.totalCount - small.idleCount).toBe(0);
    unwatch();
    jest.advanceTimersByTime(400);
    expect(seen.calls).toBe(4);
  });

  it('leave two connections to the application and the locks if several stores share a pool', async () => {
    const shared = createPool({ max: 4, application_name: 'shared' });
    const seen = Array.from({ length: 4 }, () => watchKey(openStore({ pool: shared }), 'shared'));
    const listening = `SELECT FROM pg_stat_activity WHERE application_name = 'shared' AND query LIKE 'LISTEN%'`;
    await until('two stores listen', async () => (await server.admin.query(listening)).rowCount === 2);
    const busy = await shared.connect();
    afterTest(() => busy.release());
    const before = seen.map(({ calls }) => calls);
    // A store that does not listen notifies those that do.
    const other = openStore({ pool: shared });
    await getWrittenVersion(other.write('shared', A, await getWrittenVersion(other.write('shared', A, null))));
    await until('all watchers are called', () => seen.every(({ calls }, index) => calls > before[index]!));
  });

  it('are neither sent nor received with listen: false', async () => {
    const silent = openStore({ listen: false });
    expect(silent.watch).toBeUndefined();
    const store = openStore();
    const [seen, last] = [watchKey(store, 'unreported key'), watchKey(store, 'reported key')];
    const calls = await waitForStableCallCount(seen);
    const lastCalls = last.calls;
    await getWrittenVersion(
      silent.write('unreported key', A, await getWrittenVersion(silent.write('unreported key', A, null))),
    );
    // Changes arrive in order, so no other one follows this one.
    await getWrittenVersion(
      store.write('reported key', A, await getWrittenVersion(store.write('reported key', A, null))),
    );
    await until('the last change is reported', () => last.calls > lastCalls);
    expect(seen.calls).toBe(calls);
  });
});
