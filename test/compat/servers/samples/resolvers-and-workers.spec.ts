import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { type ClientProxy, ClientProxyFactory, Transport } from '@nestjs/microservices';
import { Queue } from 'bullmq';
import { lastValueFrom, timeout } from 'rxjs';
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
    const bid = 'mutation { bid(id: "vase", more: 5) { price } }';
    const prices = await Promise.all(Array.from({ length: 20 }, () => execute(bid)));
    const expected = Array.from({ length: 20 }, (_, n) => ({ bid: { price: 105 + 5 * n } }));
    expect(prices).toEqual(expect.arrayContaining(expected));
    expect(await execute('{ auction(id: "vase") { price bids } }')).toEqual({ auction: { price: 200, bids: 20 } });
  });

  it('requests one estimate for ten concurrent queries', async () => {
    const estimate = '{ auction(id: "vase") { estimate } }';
    const estimates = await Promise.all(Array.from({ length: 10 }, () => execute(estimate)));
    expect(estimates).toEqual(estimates.map(() => ({ auction: { estimate: 400 } })));
    expect(await execute('{ questionsToExpert }')).toEqual({ questionsToExpert: 1 });
  });

  async function execute(query: string): Promise<unknown> {
    const { body } = await send('POST', sample.url, { query });
    const { data, errors } = body as { data: unknown; errors?: unknown };
    expect(errors).toBeUndefined();
    return data;
  }
});

describe('sample 05-microservice with two replicas', () => {
  const clients: ClientProxy[] = [];
  afterAll(() => clients.forEach((client) => client.close()));
  const replicas = useTwoReplicas('05-microservice', onRedis);
  beforeAll(() => {
    for (const { url } of replicas) {
      const { hostname: host, port } = new URL(url);
      clients.push(ClientProxyFactory.create({ transport: Transport.TCP, options: { host, port: Number(port) } }));
    }
  });

  it('loses no delivery and sells no piece twice over both replicas', async () => {
    for (let n = 0; n < 20; n += 1) clients[n % 2]!.emit('delivered', { item: 'chair', pieces: 1 });
    await until('all are delivered', async () => (await request<number>(0, 'count', 'chair')) === 20);

    const reserving = Array.from({ length: 30 }, (_, n) =>
      request<boolean>(n, 'reserve', { item: 'chair', pieces: 1 }),
    );
    const reserved = await Promise.all(reserving);
    expect(reserved.filter(Boolean)).toHaveLength(20);
    expect(await request(1, 'count', 'chair')).toBe(0);
  });

  function request<T>(n: number, pattern: string, data: unknown): Promise<T> {
    return lastValueFrom(clients[n % 2]!.send<T>(pattern, data).pipe(timeout(30_000)));
  }
});

describe('sample 06-bullmq with two workers of four jobs at a time', () => {
  const CUSTOMERS = ['ann', 'ben', 'cid'];
  const EACH = 12;
  const workers = useTwoReplicas('06-bullmq', onRedis);
  let queue: Queue;

  beforeAll(() => {
    queue = new Queue('invoices', { connection: { url: redis.url } });
  });
  afterAll(() => queue?.close());

  it('numbers the invoices of each customer without a gap, and no job fails', async () => {
    const orders = Array.from({ length: EACH * CUSTOMERS.length }, (_, n) => CUSTOMERS[n % CUSTOMERS.length]!);
    await queue.addBulk(orders.map((customer) => ({ name: 'invoice', data: { customer } })));
    await until('all jobs have ended', async () => {
      const { completed = 0, failed = 0 } = await queue.getJobCounts('completed', 'failed');
      return completed + failed === orders.length;
    });

    expect(await queue.getFailedCount()).toBe(0);
    const jobs = await queue.getCompleted();
    for (const customer of CUSTOMERS) {
      const numbers = jobs.filter(({ data }) => data.customer === customer).map(({ returnvalue }) => returnvalue);
      expect(numbers.toSorted((a, b) => a - b)).toEqual(Array.from({ length: EACH }, (_, n) => n + 1));
    }
  });

  it('fails no job when its workers stop', async () => {
    const data = Array.from({ length: 10_000 }, (_, n) => ({ customer: `customer ${n}` }));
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
