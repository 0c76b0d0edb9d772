import { isDeepStrictEqual } from 'node:util';
import { LockService } from 'nestjs-locked';
import { queueOf, Log, emptyQueue, until } from '../../support/apps.js';
import { type Cell, type EntryPoint } from './cell.js';
import { KEY, type Sight, Workshop } from './workshop.js';

/** Results of two calls at once, and of one that the guard rejects. */
export interface Observation {
  /** How many calls ran at once, at most. */
  readonly most: number;
  /** The current lock in each call. */
  readonly sights: readonly (Sight | undefined)[];
  /** How many instances of the class the two calls used. */
  readonly workers: number;
  /** Answers to the two calls, in no order: a result and a failure. */
  readonly answers: readonly unknown[];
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
export async function observe(entryPoint: EntryPoint, cell: Cell, redis: string): Promise<Observation> {
  const site = { workshop: new Workshop(entryPoint.failure?.()), log: new Log(), redis };
  const { workshop, log } = site;
  const door = await entryPoint.open(cell, site);
  let refusal: unknown;
  let answers: unknown[];
  try {
    refusal = await door.callAsStranger?.();
    if (workshop.visits > 0) throw new Error('the guard did not reject the call');

    const calls = [door.call(), door.call()];
    await until(() => workshop.inside > 0);
    await until(async () => workshop.inside > 1 || (await queueOf(door.app.get(LockService), KEY)).waiters > 0);
    workshop.open();
    answers = await Promise.all(calls);
    await until(() => workshop.ended > 1);
    await until(async () => isDeepStrictEqual(await queueOf(door.app.get(LockService), KEY), emptyQueue));
  } finally {
    await door.close();
  }

  const [type, method] = door.handler;
  return {
    most: workshop.most,
    sights: workshop.sights.slice(0, 2),
    workers: workshop.workers.size,
    answers: answers.toSorted((a, b) => JSON.stringify(a).localeCompare(JSON.stringify(b))),
    same: [...answers, ...log.errors].some((got) => got === workshop.failure || errorIn(got) === workshop.failure),
    errors: log.errors,
    refusal,
    tag: Reflect.getMetadata('tag', Reflect.get(type.prototype, method) as object),
  };
}

function errorIn(answer: unknown): unknown {
  return (answer as { error?: unknown } | undefined)?.error;
}
