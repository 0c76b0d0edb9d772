import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { Queue } from 'bullmq';
import { LockModule, LockService } from 'nestjs-locked';
import { ExportsController } from '../../../../docs/snippets/hand-over/exports.controller.js';
import { LockManager } from '../../../../lib/core/index.js';
import { RedisBackend } from '../../../../lib/entries/redis.js';
import { withApplication } from '../../../support/repository/documentation.js';
import { type PostgresServer, startPostgres } from '../../../support/servers/postgres-server.js';
import { type RedisServer, startRedisServer } from '../../../support/servers/redis-server.js';
import { until } from '../../../support/time/until.js';
import { send } from './http.js';
import { ManualServer } from './manual-server.js';
import { SampleProcess, useTwoReplicas } from './sample-process.js';

const [A, B] = [0, 1];

let redis: RedisServer;
/** Looks at the keys of the samples. */
let observer: LockManager;
beforeAll(async () => {
  redis = await startRedisServer();
  observer = new LockManager({ backend: new RedisBackend({ url: redis.url }) });
});
afterAll(async () => {
  await observer?.close();
  await redis?.stop();
});

/** Stops a replica with SIGTERM, and starts a new one in its place. */
async function restart(replicas: SampleProcess[], index: number, env: NodeJS.ProcessEnv): Promise<void> {
  const replica = replicas[index]!;
  await replica.stop();
  replicas[index] = await SampleProcess.start(replica.name, env);
}

describe('the recipe "Holding seats during checkout" with two replicas', () => {
  const module = 'docs/snippets/hold-a-seat/app.module.ts';
  const [BALANCE, TOTAL] = [1_000, 90];
  const replicas: SampleProcess[] = [];
  let postgres: PostgresServer;
  const getEnv = () => ({ REDIS_URL: redis.url, DATABASE_URL: postgres.url });

  beforeAll(async () => {
    postgres = await startPostgres();
    // The replicas start one after the other, because each of them creates the tables that are missing.
    for (const index of [A, B]) replicas[index] = await SampleProcess.start(module, getEnv());
    await postgres.admin.query('INSERT INTO wallet SELECT generate_series(1, 20), $1', [BALANCE]);
  });
  afterAll(async () => {
    await Promise.all(replicas.map((replica) => replica.stop()));
    await postgres?.stop();
  });

  async function post(replica: number, path: string, user: number, seats: unknown) {
    const url = `${replicas[replica]!.url}/seats/${path}`;
    const { status, body } = await send('POST', url, { seats }, { 'x-user-id': String(user) });
    return { status, body };
  }
  const doubleClick = (user: number, seats: string[]) =>
    Promise.all([A, B].map((replica) => post(replica, 'checkout', user, seats)));
  const createReceipt = (seats: string[]) => ({ status: 201, body: { seats, total: TOTAL } });
  const query = async (sql: string, ...values: unknown[]): Promise<unknown[]> =>
    (await postgres.admin.query({ text: sql, values, rowMode: 'array' })).rows.flat();
  const getOwners = (seats: string[]) =>
    Promise.all(seats.map(async (seat) => (await observer.inspect(`seat:${seat}`)).holders.at(-1)?.reservation?.owner));

  /** Asserts that the user has exactly these seats, has paid once for them, and that the sale was fenced. */
  async function expectPurchase(user: number, seats: string[]): Promise<void> {
    expect(await query('SELECT seat FROM ticket WHERE "userId" = $1 ORDER BY seat', user)).toEqual(seats);
    const balances = await query('SELECT balance FROM wallet WHERE "userId" = $1', user);
    expect(balances).toEqual([seats.length === 0 ? BALANCE : BALANCE - TOTAL]);
    if (seats.length === 0) return;
    const keys = [...seats.map((seat) => `seat:${seat}`), `wallet:${user}`];
    expect(await query('SELECT lock_key FROM nestjs_locked_fences')).toEqual(expect.arrayContaining(keys));
  }

  /** Locks the row of a wallet during `body`, so that a checkout stops after it has inserted its tickets. */
  async function withBlockedWallet(user: number, body: () => Promise<void>): Promise<void> {
    const client = await postgres.admin.connect();
    try {
      await client.query('BEGIN');
      await client.query('SELECT FROM wallet WHERE "userId" = $1 FOR UPDATE', [user]);
      await body();
    } finally {
      await client.query('ROLLBACK');
      client.release();
    }
  }
  const untilCheckoutIsBlocked = () =>
    until('a checkout waits for the row of the wallet', async () => {
      const sql = `SELECT pid FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query LIKE 'UPDATE "wallet"%'`;
      return (await query(sql)).length === 1;
    });

  it('keeps the seats for their cart over a restart, and sells them to no other', async () => {
    const seats = ['A2', 'A3', 'A4'];
    const held = await post(A, 'hold', 1, seats);
    expect(held).toMatchObject({ status: 201, body: seats.map((seat) => ({ seat })) });
    await restart(replicas, A, getEnv());

    expect(await post(B, 'hold', 1, seats)).toEqual(held);
    const heldUntil = (held.body as { expiresAt: string }[])[0]!.expiresAt;
    expect(await post(A, 'hold', 2, ['A1', 'A2'])).toEqual({ status: 409, body: { seat: 'A2', heldUntil } });
    expect(await getOwners(['A1', 'A2'])).toEqual([undefined, '1']);
    expect((await post(A, 'checkout', 2, seats)).status).toBe(423);

    expect(await post(B, 'checkout', 1, seats)).toEqual(createReceipt(seats));
    expect(await getOwners(seats)).toEqual([undefined, undefined, undefined]);
    expect((await post(A, 'checkout', 2, seats)).status).toBe(423);
    await expectPurchase(1, seats);
    await expectPurchase(2, []);
  });

  it('answers a repeated click with the first sale, whether or not the reservations were released', async () => {
    const seats = ['B1', 'B2', 'B3'];
    await post(A, 'hold', 3, seats);
    expect(await post(A, 'checkout', 3, seats)).toEqual(createReceipt(seats));
    expect(await post(B, 'checkout', 3, seats)).toEqual(createReceipt(seats));

    // This is the state after a crash between the commit and the release.
    const keys = seats.map((seat) => `seat:${seat}`);
    expect(await observer.reserve(keys, { owner: '3', ttlMs: 600_000 })).toMatchObject({ reserved: true });
    expect(await post(B, 'checkout', 3, seats)).toEqual(createReceipt(seats));
    await expectPurchase(3, seats);
  });

  it('lets the second click wait for the first', async () => {
    const seats = ['C1', 'C2', 'C3'];
    await post(A, 'hold', 4, seats);
    let clicks: Promise<unknown> | undefined;
    await withBlockedWallet(4, async () => {
      clicks = doubleClick(4, seats);
      await untilCheckoutIsBlocked();
      await until('the other click waits', async () => (await observer.inspect('wallet:4')).waiters.length === 1);
    });
    expect(await clicks).toEqual([createReceipt(seats), createReceipt(seats)]);
    await expectPurchase(4, seats);
  });

  it('refuses a sold seat, and releases only the seats that the request has added', async () => {
    await post(A, 'hold', 5, ['D2', 'D4', 'D5']);
    await post(A, 'checkout', 5, ['D2', 'D4', 'D5']);
    const held = await post(A, 'hold', 6, ['D1']);
    expect((await post(B, 'hold', 6, ['D1', 'D2', 'D3'])).status).toBe(410);
    expect(await getOwners(['D1', 'D2', 'D3'])).toEqual(['6', undefined, undefined]);
    expect(await post(A, 'hold', 6, ['D1'])).toEqual(held);
  });

  it('sells nothing to a user who cannot pay, and keeps the cart', async () => {
    await post(A, 'hold', 99, ['E1', 'E2']);
    expect((await post(B, 'checkout', 99, ['E1', 'E2'])).status).toBe(402);
    expect(await query(`SELECT seat FROM ticket WHERE seat LIKE 'E%'`)).toEqual([]);
    expect(await getOwners(['E1', 'E2'])).toEqual(['99', '99']);
  });

  it.each(['hold', 'checkout'])('responds to invalid seats in a %s with 400', async (path) => {
    const tooMany = Array.from({ length: 101 }, (_, n) => `${n < 99 ? 'Y' : 'Z'}${(n % 99) + 1}`);
    for (const seats of [undefined, null, 'A1', {}, [], [1], [null], [['A1']], ['A1\0'], ['A'.repeat(2_000)], tooMany])
      expect([seats, (await post(A, path, 7, seats)).status]).toEqual([seats, 400]);
  });

  it('sells overlapping carts completely or not at all, with double clicks', async () => {
    // Each cart shares two seats with the next one. Every other user lists the seats in reverse order.
    const carts = Array.from({ length: 7 }, (_, n) => ({ user: 10 + n, seats: [1, 2, 3].map((i) => `F${n + i}`) }));
    const results = await Promise.all(
      carts.map(async ({ user, seats }) => {
        const { status } = await post(user % 2, 'hold', user, user % 2 === 0 ? seats : seats.toReversed());
        return { user, seats, status, clicks: await doubleClick(user, seats) };
      }),
    );

    for (const { user, seats, status, clicks } of results) {
      expect([201, 409, 410]).toContain(status);
      const expected = status === 201 ? createReceipt(seats) : { status: 423 };
      expect(clicks).toMatchObject([expected, expected]);
      await expectPurchase(user, status === 201 ? seats : []);
    }
    const sold = results.flatMap(({ status, seats }) => (status === 201 ? seats : []));
    expect(sold.length).toBeGreaterThan(0);
    expect(await query(`SELECT seat FROM ticket WHERE seat LIKE 'F%' ORDER BY seat`)).toEqual(sold);
    expect((await getOwners(carts.flatMap(({ seats }) => seats))).filter(Boolean)).toEqual([]);
  });

  it('sells the cart once if a replica is killed in the transaction, and the click is repeated', async () => {
    const seats = ['G1', 'G2', 'G3'];
    await post(A, 'hold', 8, seats);
    await withBlockedWallet(8, async () => {
      const click = post(A, 'checkout', 8, seats).catch(() => 'no response');
      await untilCheckoutIsBlocked();
      await replicas[A]!.stop('SIGKILL');
      expect(await click).toBe('no response');
    });
    await expectPurchase(8, []);
    expect((await post(B, 'hold', 9, ['G3', 'G4', 'G5'])).status).toBe(409);

    expect(await post(B, 'checkout', 8, seats)).toEqual(createReceipt(seats));
    await expectPurchase(8, seats);
    await expectPurchase(9, []);
    expect(await getOwners(seats)).toEqual([undefined, undefined, undefined]);
  });
});

describe('the recipe "Handing a lock to a BullMQ worker" with two replicas', () => {
  const storage = new ManualServer();
  let queue: Queue;
  beforeAll(async () => {
    await storage.start();
    queue = new Queue('exports', { connection: { url: redis.url } });
  });
  const getEnv = () => ({ REDIS_URL: redis.url, STORAGE_URL: storage.url });
  const replicas = useTwoReplicas('docs/snippets/hand-over/app.module.ts', getEnv);
  afterAll(async () => {
    await queue?.close();
    await storage.stop();
  });

  const startExport = async ({ url }: SampleProcess): Promise<number> =>
    (await send('POST', `${url}/accounts/7/export`)).status;
  const tokensOf = ({ lines }: SampleProcess): bigint[] =>
    lines.flatMap((line) => /^Exporting account 7 with token (\d+)$/.exec(line)?.slice(1) ?? []).map(BigInt);

  it('keeps the key from the request to the end of the job, over a restart and the crash of a worker', async () => {
    await queue.pause();
    expect(await startExport(replicas[A]!)).toBe(201);
    await restart(replicas, A, getEnv());
    expect(await Promise.all(replicas.map(startExport))).toEqual([409, 409]);

    await queue.resume();
    const first = await until('a worker exports', () => replicas.find((replica) => tokensOf(replica).length > 0));
    const second = replicas.find((replica) => replica !== first)!;
    await until('the first upload arrives', () => storage.pending === 1);
    await first.stop('SIGKILL');
    await storage.respond('too late');
    expect(await startExport(second)).toBe(409);

    // The test waits neither for BullMQ's own lock of the job to expire, nor for the backoff of a refused attempt.
    await redis.admin.del(`${queue.toKey('1')}:lock`);
    await until('only the reservation is left', async () => {
      const { holders } = await observer.inspect('export:7');
      return holders.length === 1 || storage.pending === 1;
    });
    await until('the second upload arrives', async () => {
      await queue.promoteJobs();
      return storage.pending === 1 && tokensOf(second).length > 0;
    });
    expect(tokensOf(second)[0]).toBeGreaterThan(tokensOf(first)[0]!);
    expect(await startExport(second)).toBe(409);

    await storage.respond('stored');
    await until('the job is completed', async () => (await queue.getCompletedCount()) === 1);
    await queue.pause();
    expect(await startExport(second)).toBe(201);
  });

  it('releases the reservation if the job cannot be added', async () => {
    await restart(replicas, A, getEnv());
    const { url } = replicas[A]!;
    await queue.pause();
    const lastId = await redis.admin.getset(queue.toKey('id'), 'not a number');
    expect((await send('POST', `${url}/accounts/9/export`)).status).toBe(500);
    await redis.admin.set(queue.toKey('id'), lastId ?? 0);
    expect((await send('POST', `${url}/accounts/9/export`)).status).toBe(201);
  });

  it('throws the error of the queue if the release fails, too', async () => {
    const server = await startRedisServer();
    const error = new Error('The queue is down');
    jest.spyOn(queue, 'add').mockImplementationOnce(() => server.kill().then(() => Promise.reject(error)));
    await withApplication(LockModule.forRoot({ backend: new RedisBackend({ url: server.url }) }), (app) =>
      expect(new ExportsController(app.get(LockService), queue).start(10)).rejects.toBe(error),
    ).finally(() => server.stop());
  });

  it('does not retry a job whose reservation has ended', async () => {
    const result = await observer.reserve('export:8', { ttlMs: 3_600_000 });
    if (!result.reserved) throw new Error('the key is not free');
    await observer.releaseReservation(result.reservation);
    await queue.drain();
    const job = await queue.add('export', { account: 8, handle: result.reservation.handle }, { attempts: 3 });
    await queue.resume();

    await until('the job has failed', () => job.isFailed());
    expect((await queue.getJob(job.id!))?.attemptsMade).toBe(1);
  });
});
