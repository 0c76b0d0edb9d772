import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Queue } from 'bullmq';
import { RedisBackend } from '../../../../lib/backends/redis/index.js';
import { LockManager } from '../../../../lib/core/index.js';
import { type RedisServer, startRedisServer } from '../../../support/redis-server.js';
import { until } from '../../../support/until.js';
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
    send(method, `${replicas[replica]!.url}/${path}`, undefined, { 'x-cart': name });
  let seat: { readonly expiresAt: string };

  beforeAll(async () => {
    seat = (await request(A, 'POST', 'seats/7/hold', 'ann')).body as typeof seat;
    await restart(replicas, A, getEnv());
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
    lines.flatMap((line) => /^Exporting acme with token (\d+)$/.exec(line)?.slice(1) ?? []).map(BigInt);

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
