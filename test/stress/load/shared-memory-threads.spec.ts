import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { SharedMemoryBackend } from '../../../lib/entries/shared-memory.js';
import type { CompiledSources } from '../../support/processes/compiled-sources.js';
import { compileWorkers } from '../../support/threads/compile-workers.js';
import { type ContentionPlan, runContention, type ContentionResult } from '../../support/threads/run-contention.js';

const THREADS = 8;

describe('worker threads', () => {
  let compiled: CompiledSources;
  beforeAll(() => void (compiled = compileWorkers()));
  afterAll(() => compiled[Symbol.dispose]());

  async function run(plan: Omit<ContentionPlan, 'threads'>): Promise<ContentionResult> {
    const result = await runContention(compiled.getOutputPath('test/support/threads/worker.ts'), {
      threads: THREADS,
      ...plan,
    });
    const done = result.done.reduce((sum, each) => sum + each);
    expect(result).toMatchObject({ counter: done, disorder: 0, keysLeft: [] });
    return result;
  }

  it('go through a hundred thousand critical sections each, and lose no update', async () => {
    const plan = { callers: 64, maxLocalHandOffs: 1_023, leaseMs: 10_000, forMs: Infinity, sections: 100_000 };
    const { counter, done } = await run(plan);
    expect(done).toEqual(Array.from({ length: THREADS }, () => 100_000));
    expect(counter).toBe(800_000);
    // Takes 8 s on two cores without other work.
  });

  it('all get their share if the queue orders all callers of all threads', async () => {
    const { done } = await run({ callers: 1, maxLocalHandOffs: 0, leaseMs: 10_000, forMs: 10_000, sections: 100_000 });
    const fair = done.reduce((sum, each) => sum + each) / THREADS;
    expect(fair).toBeGreaterThan(10);
    expect(Math.min(...done)).toBeGreaterThan(fair / 4);
  });

  it('never read a value that is half written', async () => {
    const buffer = SharedMemoryBackend.allocate({ keys: 1 });
    const script = compiled.getOutputPath('test/support/threads/hammer.ts');
    const reports = await Promise.all(
      [1, 2, 3].map(async () => {
        const worker = new Worker(script, { workerData: { buffer, forMs: 2_000 } });
        const [[report]] = await Promise.all([once(worker, 'message'), once(worker, 'exit')]);
        return report as { torn: number; written: number };
      }),
    );
    expect(reports.map(({ torn }) => torn)).toEqual([0, 0, 0]);
    expect(Math.min(...reports.map(({ written }) => written))).toBeGreaterThan(0);
  });

  it('acquire the lock of a terminated thread when its lease has ended', async () => {
    const plan = {
      callers: 2,
      maxLocalHandOffs: 16,
      leaseMs: 10_000,
      forMs: Infinity,
      sections: 50,
      deadLeaseMs: 1_000,
    };
    const { done, tookMs } = await run(plan);
    expect(done).toEqual(Array.from({ length: THREADS }, () => 50));
    expect(tookMs).toBeGreaterThan(990);
  });
});
