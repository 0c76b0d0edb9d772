import { once } from 'node:events';
import { type AddressInfo, createServer, Socket } from 'node:net';
import { beforeAll, describe, expect, it, jest } from '@jest/globals';
import type pg from 'pg';
import { PostgresPool } from '../../../lib/backends/postgres/postgres-pool.js';
import { PostgresStore } from '../../../lib/backends/postgres/postgres.store.js';
import { isLockError, LockConfigError } from '../../../lib/core/index.js';
import type { PostgresBackendOptions } from '../../../lib/entries/postgres.js';
import {
  countBlocked,
  createOptions,
  inOpenTransaction,
  openStore,
  server,
  stopTimers,
  waitForBlocked,
} from '../../support/backends/postgres-setup.js';
import {
  A,
  afterTest,
  closeAfterTest,
  expectAdvice,
  startProxy,
  captureError,
  stallConnections,
  getWrittenVersion,
  watchKey,
} from '../../support/backends/store-setup.js';
import { waitForStableCallCount, testChanges } from '../../support/suites/store-extras.js';
import { COMMAND_TIMEOUT_MS } from '../../support/time/fake-timeouts.js';
import { until } from '../../support/time/until.js';
import { flushPromises } from '../../support/time/virtual-clock.js';

beforeAll(() =>
  server.admin.query(`CREATE ROLE "needs a password" LOGIN PASSWORD 'secret'; CREATE ROLE "not welcome" LOGIN`),
);

function openPool(config: pg.ClientConfig = {}, maxConnections = 4): PostgresPool {
  const source = createOptions(config);
  return closeAfterTest(
    new PostgresPool({ source, maxConnections, timeoutMs: COMMAND_TIMEOUT_MS, createTableSql: undefined }),
  );
}

/** Returns the id of the connection that has run a statement with this expression. */
async function select(pool: PostgresPool, expression = '1'): Promise<string> {
  const text = `SELECT pg_backend_pid() AS id, ${expression}`;
  return (await pool.run<pg.QueryResult>({ text, values: [] })).rows[0].id;
}

/** Runs as many statements at the same time, each on a connection of its own. Returns the ids of the connections. */
async function useAtOnce(pool: PostgresPool, connections: number): Promise<string[]> {
  const blockedBefore = await countBlocked();
  const barrier = await server.admin.connect();
  await barrier.query('SELECT pg_advisory_lock(1)');
  const ids = Promise.all(Array.from({ length: connections }, () => select(pool, 'pg_advisory_xact_lock_shared(1)')));
  await waitForBlocked(blockedBefore + connections).finally(() => barrier.release(true));
  return ids;
}

/** Returns a value for the option `stream`, which records its sockets, and the most that were open at a time. */
function trackSockets() {
  const sockets: Socket[] = [];
  const countOpen = (): number => sockets.filter(({ destroyed }) => !destroyed).length;
  const tracker = {
    sockets,
    countOpen,
    maxOpen: 0,
    stream(): Socket {
      sockets.push(new Socket());
      tracker.maxOpen = Math.max(tracker.maxOpen, countOpen());
      return sockets.at(-1)!;
    },
  };
  return tracker;
}

/** Starts a server that accepts connections and never answers. */
async function startSilentServer(): Promise<{ readonly port: number; readonly sockets: readonly Socket[] }> {
  const sockets: Socket[] = [];
  const silent = createServer((socket) => void sockets.push(socket.on('error', () => undefined)));
  await once(silent.listen(0, '127.0.0.1'), 'listening');
  afterTest(() => {
    for (const socket of sockets) socket.destroy();
    silent.close();
  });
  return { port: (silent.address() as AddressInfo).port, sockets };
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

describe('the options of PostgreSQL', () => {
  const url = 'postgres://user:swordfish@host/shop';
  it.each([
    [{}, 'exactly one of url and options'],
    [{ url, options: {} }, 'exactly one of url and options'],
    [{ url: 'user:swordfish@host' }, 'url must be a URL that begins with'],
    [{ url, commandTimeoutMs: 0 }, 'commandTimeoutMs must be'],
    [{ pool: {} }, 'unknown option "pool"'],
    [{ options: { query: 'of a pool' } }, 'not a client or a pool'],
    [{ options: { max: 10 } }, 'Remove it, and set maxConnections'],
    [{ options: { stream: {} } }, 'options.stream must be a function'],
    [{ options: { ssl: 'require' } }, 'set options.ssl to true or an object'],
    [{ options: { connectionString: url, password: () => 'swordfish' } }, 'Set host, user and database'],
    ...[1, 2.5, '4'].map((maxConnections): [object, string] => [{ url, maxConnections }, 'a whole number from 2']),
  ])('cause a LockConfigError with advice and without secrets: %j', (options: object, advice: string) => {
    const create = (): PostgresStore => new PostgresStore(options as PostgresBackendOptions);
    expect(create).toThrow(LockConfigError);
    expect(create).toThrow(advice);
    expect(create).not.toThrow('swordfish');
  });

  it('may have a password function, which is called for each connection', async () => {
    const password = jest.fn(async () => 'secret');
    await useAtOnce(openPool({ user: 'needs a password', password }), 2);
    expect(password).toHaveBeenCalledTimes(2);
  });

  it('may have a password function that fails or hangs, which costs one call and no connection', async () => {
    stopTimers();
    const password = jest
      .fn(async () => 'secret')
      .mockRejectedValueOnce(new Error('no token'))
      .mockReturnValueOnce(new Promise(() => undefined));
    const pool = openPool({ user: 'needs a password', password }, 2);
    await expect(select(pool)).rejects.toThrow('no token');
    const hanging = captureError(select(pool));
    await until('the function is called again', () => password.mock.calls.length === 2);
    await expireTimeouts();
    expect((await hanging).message).toContain('no free or new connection');
    await select(pool);
  });
});

describe('the connections to PostgreSQL', () => {
  it('are opened for a url, and closed with the store', async () => {
    const store = openStore({ url: `${server.url}?application_name=own` });
    const notified = new Promise<void>((resolve) => store.watch!('own', () => resolve()));
    expect(await store.write({ key: 'own', next: A, expected: null, notify: true })).toMatchObject({ ok: true });
    await notified;
    expect(await server.connections('own')).toBeGreaterThan(0);
    await Promise.all([store.close(), store.close()]);
    await until('its connections are gone', async () => (await server.connections('own')) === 0);
  });

  it('leave no statement behind that waits for them when the store is closed', async () => {
    const options = { url: server.url, table: 'not_yet_there', createTable: true, commandTimeoutMs: 60_000 };
    const store = new PostgresStore(options);
    // The table is created when the first statement has failed.
    const reading = captureError(store.read('key'));
    await store.close();
    const closedAt = performance.now();
    expect((await reading).message).toContain('the backend was closed');
    expect(performance.now() - closedAt).toBeLessThan(20_000);
  });

  it('do not delay closing the store while the one for notifications is being opened', async () => {
    stopTimers();
    const silent = await startSilentServer();
    const { stream, countOpen } = trackSockets();
    const store = openStore({ options: createOptions({ port: silent.port, stream }) });
    watchKey(store, 'key');
    await until('the store connects', () => silent.sockets.length === 1);
    await store.close();
    expect(countOpen()).toBe(0);
  });

  it.each([2, 4])('are at most %i, also with a watcher and while statements are canceled', async (maxConnections) => {
    stopTimers();
    const tracker = trackSockets();
    const name = `at most ${maxConnections}`;
    const options = createOptions({ application_name: name, stream: tracker.stream });
    const store = openStore({ options, maxConnections });
    await store.read('key');
    // The timers for polling stand still, so the watcher is only called when the store has begun to listen.
    const seen = watchKey(store, 'key');
    await until('the store listens', () => seen.calls > 0);
    const blocker = await inOpenTransaction('LOCK TABLE nestjs_locked');
    const readAtOnce = () => Promise.all(Array.from({ length: 10 }, () => captureError(store.read('key'))));
    const unanswered = readAtOnce();
    await waitForBlocked(maxConnections - 1);
    expect(await server.connections(name)).toBe(maxConnections);
    await timeOut(unanswered);
    const calls = seen.calls;
    const later = readAtOnce();
    await until('connections have been replaced', () => tracker.sockets.length > 2 * maxConnections);
    await blocker.query('ROLLBACK');
    await later;
    await until('the store listens again', () => seen.calls > calls);
    expect(tracker.maxOpen).toBe(maxConnections);
    await until('the server has no other session', async () => (await server.connections(name)) <= maxConnections);
  });

  it('include none for notifications until canceling is over, even if the statement has ended before', async () => {
    stopTimers();
    let allowLogin = (): void => undefined;
    const password = jest
      .fn(async () => 'secret')
      .mockResolvedValueOnce('secret')
      .mockReturnValueOnce(new Promise((resolve) => (allowLogin = () => resolve('secret'))));
    const tracker = trackSockets();
    const pool = openPool({ user: 'needs a password', password, stream: tracker.stream }, 2);
    await inOpenTransaction('SELECT pg_advisory_xact_lock(2)');
    const unanswered = captureError(select(pool, 'pg_advisory_xact_lock(2)'));
    await waitForBlocked(1);
    await timeOut(unanswered);
    await until('only the canceling goes on', () => tracker.sockets[0]!.destroyed && password.mock.calls.length === 2);
    await expect(pool.openListener(new AbortController().signal)).rejects.toThrow('statements are being canceled');
    allowLogin();
  });

  it('are closed after five idle minutes', async () => {
    stopTimers();
    const pool = openPool({ application_name: 'idle' });
    await useAtOnce(pool, 3);
    jest.advanceTimersByTime(299_000);
    const used = await select(pool);
    expect(await server.connections('idle')).toBe(3);
    jest.advanceTimersByTime(1_000);
    await until('two are closed', async () => (await server.connections('idle')) === 1);
    expect(await select(pool)).toBe(used);
    jest.advanceTimersByTime(300_000);
    await until('all are closed', async () => (await server.connections('idle')) === 0);
    expect(await select(pool)).not.toBe(used);
  });

  it('are all replaced while the server ends half of them again and again', async () => {
    const tracker = trackSockets();
    const pool = openPool({ application_name: 'ended', stream: tracker.stream });
    const end = `SELECT pid, pg_terminate_backend(pid) FROM pg_stat_activity
      WHERE application_name = 'ended' AND random() < 0.5`;
    const ended: number[] = [];
    const readThrice = async (): Promise<void> => {
      for (let read = 0; read < 3; read += 1) await captureError(select(pool));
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
    await until('the pool works again', () => select(pool));
    expect(new Set(await useAtOnce(pool, 3)).size).toBe(3);
    expect(tracker.maxOpen).toBe(3);
  });

  it('cost one call if they all die in silence', async () => {
    stopTimers();
    const proxy = await startProxy(server.port);
    const pool = openPool({ port: proxy.port });
    await useAtOnce(pool, 3);
    stallConnections(proxy);
    expect((await timeOut(select(pool))).message).toContain('the server did not answer');
    // More than the pool has connections.
    await Promise.all(Array.from({ length: 20 }, () => select(pool)));
  });

  it('are not used if they are dead, after an outage in which no new one could be opened', async () => {
    stopTimers();
    const [proxy, silent] = [await startProxy(server.port), await startSilentServer()];
    const pool = openPool({ port: proxy.port }, 11);
    await useAtOnce(pool, 5);
    stallConnections(proxy);
    proxy.target = silent.port;
    await timeOut(select(pool));
    const calls = Promise.all([1, 2, 3].map(() => captureError(select(pool))));
    await until('each call and the cancel request try to open a connection', () => silent.sockets.length === 4);
    // Each call waits for its new connection first, and then for a response on an old one.
    await expireTimeouts();
    await timeOut(calls);
    proxy.target = server.port;
    await select(pool);
  });

  it('are kept if they have worked since a call without an answer was sent', async () => {
    stopTimers();
    const pool = openPool({}, 5);
    const old = await useAtOnce(pool, 4);
    await inOpenTransaction('SELECT pg_advisory_xact_lock(2)');
    const unanswered = captureError(select(pool, 'pg_advisory_xact_lock(2)'));
    await waitForBlocked(1);
    jest.advanceTimersByTime(1);
    const working = await useAtOnce(pool, 2);
    await expireTimeouts();
    expect((await unanswered).message).toContain('the server did not answer');
    await waitForBlocked(0);
    // Of the four old connections, one gave no answer, and one was idle.
    const now = await useAtOnce(pool, 3);
    expect(old.filter((id) => now.includes(id)).toSorted()).toEqual(working.toSorted());
  });

  it('are not all given up if the server accepts no new one', async () => {
    stopTimers();
    const proxy = await startProxy(server.port);
    const pool = openPool({ port: proxy.port });
    const old = await useAtOnce(pool, 3);
    proxy.refuse();
    await inOpenTransaction('SELECT pg_advisory_xact_lock(2)');
    expect((await timeOut(select(pool, 'pg_advisory_xact_lock(2)'))).message).toContain('the server did not answer');
    const [first] = await Promise.allSettled([select(pool), select(pool)]);
    expect(first.status).toBe('fulfilled');
    expect(old).toContain(await select(pool));
  });

  it('are not exhausted by those that were started while the server did not answer', async () => {
    stopTimers();
    const proxy = await startProxy(server.port);
    proxy.toClient.blackHole();
    const pool = openPool({ port: proxy.port });
    for (const connections of [3, 6]) {
      const calls = Promise.all(Array.from({ length: 9 }, () => captureError(select(pool))));
      await until('the calls have started all connections', () => proxy.accepted === connections);
      await expireTimeouts();
      for (const error of await calls) {
        expect(error.message).toContain('the server provided no free or new connection');
        expect(isLockError(error)).toBe(false);
      }
      await flushPromises();
    }
    // The old connections have lost data and stay dead. New ones work.
    proxy.toClient.forward();
    await select(pool);
  });

  it('are opened again for a caller that has waited for one that was started before it', async () => {
    stopTimers();
    const [proxy, silent] = [await startProxy(server.port), await startSilentServer()];
    proxy.target = silent.port;
    const pool = openPool({ port: proxy.port }, 2);
    const early = captureError(select(pool));
    await until('a connection is being opened', () => silent.sockets.length === 1);
    jest.advanceTimersByTime(COMMAND_TIMEOUT_MS / 2);
    proxy.target = server.port;
    const late = select(pool);
    jest.advanceTimersByTime(COMMAND_TIMEOUT_MS / 2);
    expect((await early).message).toContain('no free or new connection');
    await late;
  });

  it('are kept after a statement has failed', async () => {
    const pool = openPool();
    const before = await select(pool);
    expect(await captureError(select(pool, 'key FROM not_there'))).toMatchObject({ code: 'LOCK_CONFIG' });
    expect(await select(pool)).toBe(before);
  });

  const secret = 'swordfish';
  it.each([
    ['a wrong password', { user: 'needs a password', password: secret }, 'Check user name, password'],
    ['no password', { user: 'needs a password' }, 'Check user name'],
    ['a user without access', { user: 'not welcome', password: secret }, 'pg_hba.conf'],
    ['a missing database', { database: 'nothing', password: secret }, 'the database does not exist'],
    ['a server without TLS', { ssl: true, password: secret }, 'Check the certificates, and the ssl setting'],
  ])('cause a LockConfigError with advice and without secrets: %s', async (_name, config: pg.ClientConfig, advice) => {
    await expectAdvice(
      openStore({ options: createOptions(config) }).write({
        key: 'key',
        next: Buffer.from(secret),
        expected: null,
        notify: true,
      }),
      advice,
    );
  });

  it('cause a LockConfigError that names the schema if the table cannot be created without it', async () => {
    await expectAdvice(openStore({ table: 'nowhere.locks' }).read('key'), 'the schema does not exist');
  });

  it('cause an error that is worth a retry if no server listens', async () => {
    const error = await captureError(openStore({ options: createOptions({ port: 1 }) }).read('key'));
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
    return { store: openStore({ options: createOptions({ application_name: 'listens' }) }), writer: openStore(), cut };
  });

  it('are polled while the store cannot listen, until the watch ends', async () => {
    stopTimers();
    const store = openStore({ options: createOptions({ port: 1 }) });
    const seen = { calls: 0 };
    const unwatch = store.watch!('key', () => (seen.calls += 1));
    // The first polls follow each other sooner.
    jest.advanceTimersByTime(50);
    expect(seen.calls).toBe(5);
    jest.advanceTimersByTime(450);
    seen.calls = 0;
    jest.advanceTimersByTime(400);
    expect(seen.calls).toBe(4);
    unwatch();
    jest.advanceTimersByTime(400);
    expect(seen.calls).toBe(4);
  });

  it('are neither sent nor received with listen: false', async () => {
    const silent = openStore({ listen: false });
    expect(silent.watch).toBeUndefined();
    const store = openStore();
    const [seen, last] = [watchKey(store, 'unreported key'), watchKey(store, 'reported key')];
    const calls = await waitForStableCallCount(seen);
    const lastCalls = last.calls;
    await getWrittenVersion(
      silent.write({
        key: 'unreported key',
        next: A,
        expected: await getWrittenVersion(
          silent.write({ key: 'unreported key', next: A, expected: null, notify: true }),
        ),
        notify: true,
      }),
    );
    // Changes arrive in order, so no other one follows this one.
    await getWrittenVersion(
      store.write({
        key: 'reported key',
        next: A,
        expected: await getWrittenVersion(store.write({ key: 'reported key', next: A, expected: null, notify: true })),
        notify: true,
      }),
    );
    await until('the last change is reported', () => last.calls > lastCalls);
    expect(seen.calls).toBe(calls);
  });
});
