import 'reflect-metadata';
import { LockFactory } from '@verrou/core';
import { RedisStore } from '@verrou/core/drivers/redis';
import { Redis } from 'ioredis';
import { LockManager } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import type { Exports, Queue, Write } from './exports.interface.js';
import { MutexExports } from './mutex-exports.js';
import { ReservedExports } from './reserved-exports.js';
import { VerrouExports } from './verrou-exports.js';

/** Hands a lock over with each package, and prints what happened. */
const [url = ''] = process.argv.slice(2);
const redis = new Redis(url);
const outcomes = {
  verrou: await handOver(VerrouExports, () => new LockFactory(new RedisStore({ connection: redis }))),
  'redis-semaphore': await handOver(MutexExports, () => redis),
  'nestjs-locked': await handOver(ReservedExports, () => new LockManager({ backend: new RedisBackend({ url }) })),
};
process.stdout.write(JSON.stringify(outcomes), () => process.exit());

/** Requests an export before, during and after its job. During the job, a second worker gets the same job. */
async function handOver<Locks, Job>(
  type: new (locks: Locks, queue: Queue<Job>, write: Write) => Exports<Job>,
  connect: () => Locks,
): Promise<object> {
  const jobs: string[] = [];
  const queue = { add: async (job: Job) => void jobs.push(JSON.stringify(job)) };
  const getFirstJob = (): Job => JSON.parse(jobs[0] ?? '');
  const web = new type(connect(), queue, async () => {});
  let jobsDuringExport = 0;
  let writers = 0;
  const secondWorker = new type(connect(), queue, async () => void (writers += 1));
  const worker = new type(connect(), queue, async (account) => {
    writers += 1;
    await web.start(account);
    jobsDuringExport = jobs.length;
    await Promise.allSettled([secondWorker.process(getFirstJob())]);
  });

  await web.start('acme');
  await web.start('acme');
  // With verrou, the first worker fails, because the second one has released its lock.
  const [{ status }] = await Promise.allSettled([worker.process(getFirstJob())]);
  await web.start('acme');
  return { status, writers, jobsDuringExport, jobsAfterExport: jobs.length };
}
