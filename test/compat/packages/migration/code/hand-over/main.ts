import 'reflect-metadata';
import { LockFactory } from '@verrou/core';
import { RedisStore } from '@verrou/core/drivers/redis';
import { Redis } from 'ioredis';
import { LockService } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { ExportsService as ReservedExports } from './after/exports.service.js';
import type { ExportWriter } from './export-writer.js';
import { ExportsQueue } from './exports.queue.js';
import { ExportsService as MutexExports } from './redis-semaphore/exports.service.js';
import { ExportsService as VerrouExports } from './verrou/exports.service.js';

/** The part of an application that hands a lock from a request to a job. */
interface Exports<Job> {
  /** Adds a job, unless an export of this account is in progress. */
  start(account: number): Promise<void>;
  process(job: Job): Promise<void>;
}

/** Hands a lock over with each package, and prints what happened. */
const [url = ''] = process.argv.slice(2);
const redis = new Redis(url);
const outcomes = {
  verrou: await handOver(
    VerrouExports,
    () => new LockFactory(new RedisStore({ connection: redis })),
  ),
  'redis-semaphore': await handOver(MutexExports, () => redis),
  'nestjs-locked': await handOver(
    ReservedExports,
    () => new LockService({ backend: new RedisBackend({ url }) }),
  ),
};
process.stdout.write(JSON.stringify(outcomes), () => process.exit());

/** Requests an export before, during and after its job. During the job, a second worker gets the same job. */
async function handOver<Locks, Job>(
  type: new (locks: Locks, queue: ExportsQueue<Job>, writer: ExportWriter) => Exports<Job>,
  connect: () => Locks,
): Promise<object> {
  const queue = new ExportsQueue<Job>();
  const web = new type(connect(), queue, { write: async () => {} });
  let jobsDuringExport = 0;
  let writers = 0;
  const secondWorker = new type(connect(), queue, { write: async () => void (writers += 1) });
  const worker = new type(connect(), queue, {
    async write(account) {
      writers += 1;
      await web.start(account);
      jobsDuringExport = queue.length;
      await Promise.allSettled([secondWorker.process(queue.getFirstJob())]);
    },
  });

  await web.start(7);
  await web.start(7);
  // With verrou, the first worker fails, because the second one has released its lock.
  const [{ status }] = await Promise.allSettled([worker.process(queue.getFirstJob())]);
  await web.start(7);
  return { status, writers, jobsDuringExport, jobsAfterExport: queue.length };
}
