import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Queue } from 'bullmq';
import { type RedisServer, startRedisServer } from '../../../support/servers/redis-server.js';
import { until } from '../../../support/time/until.js';
import { send } from './http.js';
import { SampleProcess, useTwoReplicas } from './sample-process.js';

let redis: RedisServer;
const onRedis = () => ({ REDIS_URL: redis.url });

beforeAll(async () => {
  redis = await startRedisServer();
});
afterAll(() => redis?.stop());

describe('sample 04-graphql', () => {
  let sample: SampleProcess;

  beforeAll(async () => {
    sample = await SampleProcess.start('04-graphql');
  });
  afterAll(() => sample?.stop());

  it('counts each of twenty concurrent bids', async () => {
    const bid = 'mutation { bid(id: 7, more: 5) { price } }';
    const prices = await Promise.all(Array.from({ length: 20 }, () => execute(bid)));
    const expected = Array.from({ length: 20 }, (_, n) => ({ bid: { price: 105 + 5 * n } }));
    expect(prices).toEqual(expect.arrayContaining(expected));
    expect(await execute('{ auction(id: 7) { price bids } }')).toEqual({ auction: { price: 200, bids: 20 } });
  });

  it('requests one estimate for ten concurrent queries', async () => {
    const estimate = '{ auction(id: 7) { estimate } }';
    const estimates = await Promise.all(Array.from({ length: 10 }, () => execute(estimate)));
    expect(estimates).toEqual(estimates.map(() => ({ auction: { estimate: 700 } })));
    expect(await execute('{ questionsToExpert }')).toEqual({ questionsToExpert: 1 });
  });

  async function execute(query: string): Promise<unknown> {
    const { body } = await send('POST', `${sample.url}/graphql`, { query });
    const { data, errors } = body as { data: unknown; errors?: unknown };
    expect(errors).toBeUndefined();
    return data;
  }
});

describe('sample 06-bullmq with two workers of four jobs at a time', () => {
  const CUSTOMERS = [1, 2, 3];
  const EACH = 12;
  const workers = useTwoReplicas('06-bullmq', onRedis);
  let queue: Queue;

  beforeAll(() => {
    queue = new Queue('invoices', { connection: { url: redis.url }, prefix: 'nestjs-locked-sample:bull' });
  });
  afterAll(() => queue?.close());

  it('numbers the invoices of each customer without a gap, and no job fails', async () => {
    const orders = Array.from({ length: EACH * CUSTOMERS.length }, (_, n) => CUSTOMERS[n % CUSTOMERS.length]!);
    await queue.addBulk(orders.map((customerId) => ({ name: 'invoice', data: { customerId } })));
    await until('all jobs have ended', async () => {
      const { completed = 0, failed = 0 } = await queue.getJobCounts('completed', 'failed');
      return completed + failed === orders.length;
    });

    expect(await queue.getFailedCount()).toBe(0);
    const jobs = await queue.getCompleted();
    for (const customer of CUSTOMERS) {
      const numbers = jobs.filter(({ data }) => data.customerId === customer).map(({ returnvalue }) => returnvalue);
      expect(numbers.toSorted((a, b) => a - b)).toEqual(Array.from({ length: EACH }, (_, n) => n + 1));
    }
  });

  it("touches neither the queue nor the hashes of a developer's own invoices", async () => {
    const ownQueue = new Queue('invoices', { connection: { url: redis.url } });
    try {
      await ownQueue.add('send', { customerId: 7 });
      await redis.admin.hset('invoices:7', 'total', 90);
      expect((await send('POST', `${workers[0]!.url}/customers/7/invoices`)).body).toEqual({ invoice: 1 });
      expect(await ownQueue.getJobCounts('waiting', 'completed')).toMatchObject({ waiting: 1, completed: 0 });
      expect(await redis.admin.hgetall('invoices:7')).toEqual({ total: '90' });
    } finally {
      await ownQueue.close();
    }
  });

  it('fails no job when its workers stop', async () => {
    const data = Array.from({ length: 10_000 }, (_, n) => ({ customerId: 100 + n }));
    const before = await queue.getCompletedCount();
    await queue.addBulk(data.map((each) => ({ name: 'invoice', data: each })));
    await until('the workers have begun', async () => (await queue.getCompletedCount()) > before);
    await Promise.all(workers.splice(0).map((worker) => worker.stop()));
    expect(await queue.getJobCounts('active', 'failed')).toEqual({ active: 0, failed: 0 });
    expect(await queue.getWaitingCount()).toBeGreaterThan(0);
  });
});

describe('docs/leader-election.md with two replicas', () => {
  const replicas = useTwoReplicas('docs/snippets/leader-election/app.module.ts', onRedis);

  it('sends invoices from one replica, and from the other one when the first has stopped', async () => {
    const sends = (replica: SampleProcess): boolean =>
      replica.lines.some((line) => line === 'Sending the next invoice');
    const leader = await until('one replica sends', () => replicas.find(sends));
    const [other] = replicas.filter((replica) => replica !== leader);
    expect(other!.lines).toEqual([`ready at ${other!.url}`]);
    await leader.stop();
    // The output of a process may arrive after its end.
    await until('the leader has stepped down', () => leader.lines.at(-1) === 'Stopped sending invoices');
    await until('the other one sends', () => sends(other!));
  });
});
