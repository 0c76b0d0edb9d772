import { isDeepStrictEqual } from 'node:util';
import { LockService } from 'nestjs-locked';
import { getQueueCounts, LogCollector, emptyQueue, until } from '../../applications/apps.js';
import { type Variant, type EntryPoint } from './variant.js';
import { KEY, type LockSnapshot, Workload } from './workload.js';

/** Results of two calls at once, and of one that the guard rejects. */
export interface Observation {
  /** How many calls ran at once, at most. */
  readonly maxConcurrent: number;
  /** The current lock in each call. */
  readonly snapshots: readonly (LockSnapshot | undefined)[];
  /** How many instances of the class the two calls used. */
  readonly workers: number;
  /** Answers to the two calls, in no order: a result and a failure. */
  readonly responses: readonly unknown[];
  /** Whether a caller or the log got the thrown error object itself. */
  readonly same: boolean;
  /** Errors in the log. */
  readonly errors: readonly unknown[];
  /** Answer to the call that the guard rejects. undefined: the entry point has no guards. */
  readonly refusal: unknown;
  /** Metadata that another decorator added to the method. */
  readonly tag: unknown;
}

/** Sends two calls at once, and returns their results. */
export async function observe(entryPoint: EntryPoint, variant: Variant, redis: string): Promise<Observation> {
  const appContext = { workload: new Workload(entryPoint.failure?.()), log: new LogCollector(), redis };
  const { workload, log } = appContext;
  const running = await entryPoint.open(variant, appContext);
  let refusal: unknown;
  let responses: unknown[];
  try {
    refusal = await running.callUnauthorized?.();
    if (workload.entryCount > 0) throw new Error('the guard did not reject the call');

    const calls = [running.call(), running.call()];
    await until(() => workload.activeCount > 0);
    await until(
      async () => workload.activeCount > 1 || (await getQueueCounts(running.app.get(LockService), KEY)).waiters > 0,
    );
    workload.open();
    responses = await Promise.all(calls);
    await until(() => workload.ended > 1);
    await until(async () => isDeepStrictEqual(await getQueueCounts(running.app.get(LockService), KEY), emptyQueue));
  } finally {
    await running.close();
  }

  const [type, method] = running.handler;
  return {
    maxConcurrent: workload.maxConcurrent,
    snapshots: workload.snapshots.slice(0, 2),
    workers: workload.workers.size,
    responses: responses.toSorted((a, b) => JSON.stringify(a).localeCompare(JSON.stringify(b))),
    same: [...responses, ...log.errors].some((got) => got === workload.failure || findError(got) === workload.failure),
    errors: log.errors,
    refusal,
    tag: Reflect.getMetadata('tag', Reflect.get(type.prototype, method) as object),
  };
}

function findError(response: unknown): unknown {
  return (response as { error?: unknown } | undefined)?.error;
}
