// Runs one round of all replicas of a contender. In one process, a holder beyond the limit is certain to be seen.
import { setTimeout as sleep } from 'node:timers/promises';
import { LockManager } from 'nestjs-locked';
import { type Run, WAIT_TIMEOUT_MS } from '../contenders/contender.js';
import { createBackend } from '../contenders/create-backend.js';
import { openRedisSemaphore } from '../contenders/peers.js';
import { serveRequests } from '../subprocess.js';
import type { Counts, Request } from './busy-semaphore.js';

const key = `bench:${process.pid}`;
let callers: Promise<unknown> = Promise.resolve();
const stopping = new AbortController();
let holders = 0;
/** How many permits each replica has got. */
let permits: number[] = [];

serveRequests(async (request: Request) => {
  switch (request.step) {
    case 'start':
      return start(request);
    case 'measure':
      return countPermits(request.forMs);
    case 'stop':
      stopping.abort();
      return callers;
  }
});

/** Connects the replicas, starts their callers, and waits while the queue forms and the engine compiles. */
async function start(request: Request): Promise<void> {
  const runs: Run[] = [];
  for (const url of request.urls) {
    const run = await open(url, request);
    // The first lock opens a connection, and may create a table.
    await run(key, async () => undefined);
    runs.push(run);
  }
  permits = runs.map(() => 0);
  const replicas = Array.from({ length: 2 * request.limit }, (_, caller) => caller % runs.length);
  callers = Promise.all(replicas.map((replica) => repeatCalls(runs[replica]!, replica, request)));
  await Promise.race([sleep(1_000 + request.holdMs), callers]);
}

async function open(url: string, { contender, limit, pollMs }: Request): Promise<Run> {
  if (contender === 'redis-semaphore on Redis') return openRedisSemaphore(url, limit, pollMs);
  const locks = new LockManager({ backend: await createBackend(url), waitMs: WAIT_TIMEOUT_MS });
  return (name, body) => locks.run(name, { mode: { limit } }, body);
}

async function repeatCalls(run: Run, replica: number, { limit, holdMs }: Request): Promise<void> {
  // The callers start at different times, so that the first replica does not take all permits with one batch.
  await sleep(Math.random() * holdMs);
  while (!stopping.signal.aborted) {
    await run(key, async () => {
      holders += 1;
      if (holders > limit) throw new Error(`"${key}" has more than ${limit} holders, so the semaphore does not work.`);
      permits[replica]! += 1;
      if (!stopping.signal.aborted) await sleep((0.5 + Math.random()) * holdMs);
      holders -= 1;
    });
  }
}

/** Rejects as soon as a call fails. */
async function countPermits(forMs: number): Promise<Counts> {
  const startedAt = performance.now();
  permits.fill(0);
  await Promise.race([sleep(forMs), callers]);
  return { permits, elapsedMs: performance.now() - startedAt };
}
