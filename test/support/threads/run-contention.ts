import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import { SharedMemoryStore } from '../../../lib/backends/shared-memory/shared-memory.store.js';
import { SharedMemoryBackend } from '../../../lib/entries/shared-memory.js';

/** The task of a thread. */
export interface Job {
  readonly buffer: SharedArrayBuffer;
  readonly results: SharedArrayBuffer;
  readonly thread: number;
  /** How many callers of the thread acquire the lock at the same time. */
  readonly callers: number;
  readonly maxLocalHandOffs: number;
  readonly leaseMs: number;
  /** How many threads begin together. */
  readonly threads: number;
  /** When to stop, in milliseconds after all threads have started. */
  readonly forMs: number;
  /** The maximum number of critical sections for all callers of the thread. */
  readonly sections: number;
  /** Acquires the lock and never releases it. */
  readonly die?: boolean;
}

export interface ContentionPlan extends Pick<
  Job,
  'callers' | 'maxLocalHandOffs' | 'leaseMs' | 'sections' | 'threads' | 'forMs'
> {
  /** Before the threads start, another one acquires the lock with this lease and is terminated. */
  readonly deadLeaseMs?: number;
}

export interface ContentionResult {
  readonly counter: number;
  /** How many critical sections each thread went through. */
  readonly done: readonly number[];
  readonly disorder: number;
  /** The time from the first request for the lock until the end of all threads. */
  readonly tookMs: number;
  readonly keysLeft: readonly string[];
}

/** Runs threads that go through as many critical sections under one lock as they can. */
export async function runContention(
  script: string,
  { deadLeaseMs, ...plan }: ContentionPlan,
): Promise<ContentionResult> {
  const buffer = SharedMemoryBackend.allocate({ keys: 16 });
  const results = new SharedArrayBuffer(24);
  const start = (thread: number, changes: Partial<Job> = {}): Worker => {
    const job: Job = { ...plan, buffer, results, thread, ...changes };
    return new Worker(script, { workerData: job });
  };
  let startedAt = process.hrtime.bigint();
  if (deadLeaseMs !== undefined) {
    const dead = start(-1, { die: true, leaseMs: deadLeaseMs });
    [startedAt] = (await once(dead, 'message')) as [bigint];
    await dead.terminate();
  }

  const reports = await Promise.all(
    Array.from({ length: plan.threads }, async (_, thread) => {
      const worker = start(thread);
      const [[report]] = await Promise.all([once(worker, 'message'), once(worker, 'exit')]);
      return report as { done: number; disorder: number };
    }),
  );
  const tookMs = Number(process.hrtime.bigint() - startedAt) / 1e6;
  const keysLeft: string[] = [];
  for await (const key of new SharedMemoryStore({ buffer }).list('')) keysLeft.push(key);
  const disorder = reports.reduce((sum, report) => sum + report.disorder, 0);
  return {
    counter: Number(new BigInt64Array(results)[0]),
    done: reports.map(({ done }) => done),
    disorder,
    tookMs,
    keysLeft,
  };
}
