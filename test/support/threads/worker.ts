import { setTimeout as sleep } from 'node:timers/promises';
import { type MessagePort, parentPort, workerData } from 'node:worker_threads';
import { LockManager } from '../../../lib/core/index.js';
import { SharedMemoryBackend } from '../../../lib/entries/shared-memory.js';
import type { Job } from './run-contention.js';

const { buffer, results, thread, threads, callers, maxLocalHandOffs, leaseMs, forMs, sections, die } =
  workerData as Job;

/**
 * Shared by all threads: a counter that only a lock keeps right, the token of the latest holder, and the number of
 * threads that have started.
 */
const shared = new BigInt64Array(results);
const backend = new SharedMemoryBackend({ buffer });
const locks = new LockManager({ backend, maxLocalHandOffs, leaseMs, waitMs: Infinity });

let done = 0;
let startedCount = 0;
let disorder = 0;

async function call(untilMs: number): Promise<void> {
  while (startedCount < sections && performance.now() < untilMs) {
    startedCount += 1;
    const lock = await locks.acquire('counter');
    // Reads and writes the counter in two steps, so that updates are lost without a lock.
    const before = shared[0]!;
    if (lock.fencingToken <= shared[1]!) disorder += 1;
    shared[1] = lock.fencingToken;
    if (done % 64 === 0) await new Promise((resolve) => setImmediate(resolve));
    shared[0] = before + 1n;
    done += 1;
    await lock.release();
  }
}

function report(message: unknown): void {
  // oxlint-disable-next-line unicorn/require-post-message-target-origin -- a thread has no origin
  (parentPort as MessagePort).postMessage(message);
}

if (die === true) {
  const requestedAt = process.hrtime.bigint();
  await locks.acquire('counter');
  report(requestedAt);
} else {
  // Waits for the other threads, because one that starts early would have the lock to itself.
  Atomics.add(shared, 2, 1n);
  while (Atomics.load(shared, 2) < threads) await sleep(1);
  const untilMs = performance.now() + forMs;
  await Promise.all(Array.from({ length: callers }, () => call(untilMs)));
  report({ thread, done, disorder });
  await locks.close();
}
