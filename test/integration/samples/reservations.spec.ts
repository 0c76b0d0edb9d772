import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Queue } from 'bullmq';
import { RedisBackend } from '../../../lib/backends/redis/index.js';
import { LockManager } from '../../../lib/core/index.js';
import { type RedisServer, startRedisServer } from '../../support/redis-server.js';
import { ROOT } from '../../support/source.js';
import { until } from '../../support/until.js';
import { type HttpResponse, send } from './http.js';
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

describe('sample 13-reservations with two replicas, after a restart of the one that reserved', () => {
  const getEnv = () => ({ REDIS_URL: redis.url });
  const replicas = useTwoReplicas('13-reservations', getEnv);
  const request = (replica: number, method: string, path: string, name: string): Promise<HttpResponse> =>
    send(method, `${replicas[replica]!.url}/${path}`, undefined, { cart: name, user: name });
  const mailsOf = ({ lines }: SampleProcess): string[] => lines.filter((line) => line.startsWith('sends a mail'));
  let seat: { readonly expiresAt: string };
  /** Lets Ann's reservation last for an hour, so that it outlasts a slow restart. Returns its end. */
  const prolongEditing = async (): Promise<Date> =>
    (await observer.extendReservation({ key: 'document:1', owner: 'ann' }, { ttlMs: 3_600_000 }))!.expiresAt;
  let editingEnd: Date;

  beforeAll(async () => {
    seat = (await request(A, 'POST', 'seats/7/hold', 'ann')).body as typeof seat;
    await request(A, 'POST', 'users/ann/reset-mail', 'ann');
    await until('the first mail is sent', () => mailsOf(replicas[A]!).length === 1);
    await request(A, 'POST', 'documents/1/editor', 'ann');
    editingEnd = await prolongEditing();
    await restart(replicas, A, getEnv());
  });

  it('names the editor of a document, and lets only her extend and release it', async () => {
    const editor = (replica: number, method: string, user: string) =>
      request(replica, method, 'documents/1/editor', user);
    expect((await editor(B, 'POST', 'bob')).body).toEqual({ owner: 'ann', expiresAt: editingEnd.toISOString() });
    expect([(await editor(B, 'PUT', 'bob')).body, (await editor(A, 'DELETE', 'bob')).body]).toEqual([false, false]);

    // A reload (POST) and a heartbeat (PUT) both let the reservation end a minute from now, instead of in an hour.
    for (const method of ['POST', 'PUT']) {
      const oldEnd = await prolongEditing();
      await editor(B, method, 'ann');
      const { expiresAt } = (await editor(A, 'POST', 'bob')).body as { readonly expiresAt: string };
      expect(Date.parse(expiresAt)).toBeLessThan(oldEnd.getTime() - 1_800_000);
    }
    expect((await editor(B, 'PUT', 'ann')).body).toBe(true);

    expect((await editor(A, 'DELETE', 'ann')).body).toBe(true);
    expect(await editor(B, 'POST', 'bob')).toMatchObject({ status: 201, body: { owner: 'bob' } });
    expect((await editor(A, 'PUT', 'ann')).body).toBe(false);
  });

  it('keeps a seat for its cart, and sells it to no other', async () => {
    expect(await request(B, 'POST', 'seats/7/hold', 'ann')).toMatchObject({ status: 201, body: seat });
    const refusal = await request(A, 'POST', 'seats/7/hold', 'bob');
    expect([refusal.status, refusal.body]).toEqual([409, { heldUntil: seat.expiresAt }]);
    expect((await request(A, 'POST', 'seats/7/checkout', 'bob')).status).toBe(423);

    expect((await request(B, 'POST', 'seats/7/checkout', 'ann')).status).toBe(201);
    expect(await redis.admin.hget('sold', '7')).toBe('ann');
    expect((await observer.inspect('seat:7')).holders).toEqual([]);
    expect((await request(A, 'POST', 'seats/7/checkout', 'ann')).status).toBe(201);
    expect((await request(A, 'POST', 'seats/7/hold', 'bob')).status).toBe(410);
    expect((await observer.inspect('seat:7')).holders).toEqual([]);
  });

  it('sends no second mail during the cool-down', async () => {
    for (const replica of [A, B]) {
      await request(replica, 'POST', 'users/ann/reset-mail', 'ann');
      // The mail to another user shows that the output of the request before it has arrived.
      await request(replica, 'POST', `users/other-${replica}/reset-mail`, 'ann');
      await until('the other user gets a mail', () => mailsOf(replicas[replica]!).length > 0);
      expect(mailsOf(replicas[replica]!)).toEqual([`sends a mail to other-${replica}`]);
    }
  });
});

describe('sample 14-hand-over with two replicas', () => {
  const storage = new ManualServer();
  let queue: Queue;
  beforeAll(async () => {
    await storage.start();
    queue = new Queue('exports', { connection: { url: redis.url } });
  });
  const getEnv = () => ({ REDIS_URL: redis.url, STORAGE_URL: storage.url });
  const replicas = useTwoReplicas('14-hand-over', getEnv);
  afterAll(async () => {
    await queue?.close();
    await storage.stop();
  });

  const startExport = async ({ url }: SampleProcess): Promise<number> =>
    (await send('POST', `${url}/accounts/acme/export`)).status;
  const tokensOf = ({ lines }: SampleProcess): bigint[] =>
    lines.flatMap((line) => /^exports acme with token (\d+)$/.exec(line)?.slice(1) ?? []).map(BigInt);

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
      const { holders } = await observer.inspect('export:acme');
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

  it('does not retry a job whose reservation has ended', async () => {
    const result = await observer.reserve('export:late', { ttlMs: 3_600_000 });
    if (!result.reserved) throw new Error('the key is not free');
    await observer.releaseReservation(result.reservation);
    await queue.drain();
    const job = await queue.add('export', { account: 'late', handle: result.reservation.handle }, { attempts: 3 });
    await queue.resume();

    await until('the job has failed', () => job.isFailed());
    expect((await queue.getJob(job.id!))?.attemptsMade).toBe(1);
  });
});

it.each(['hold-a-seat', 'who-is-editing', 'hand-over-to-a-worker', 'cool-down'])(
  'the recipe %s has at most ten lines of code before its details',
  (name) => {
    const [recipe = ''] = readFileSync(join(ROOT, `docs/recipes/${name}.md`), 'utf8').split('\n## ');
    const lines = Array.from(recipe.matchAll(/^```ts\n(.*?)^```$/gms), ([, block = '']) => block.split('\n'));
    const { length } = lines.flat().filter((line) => line !== '');
    expect(length).toBeGreaterThan(0);
    expect(length).toBeLessThanOrEqual(10);
  },
);
