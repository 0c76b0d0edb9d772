import { setMaxListeners } from 'node:events';
import type { Answer, LockBackend } from './backend.js';
import type { Clock, Random, Timers } from './clock.js';
import type { LossFacts, LossReason } from './errors.js';
import type { LockEvents } from './events.js';

/**
 * What a lock manager still does. Each stage follows the one before:
 * - `open`: it grants locks.
 * - `draining`: it grants locks, and hands keys to its own callers first.
 * - `drained`: it grants no locks.
 * - `closed`: it retries nothing.
 */
export type Stage = 'open' | 'draining' | 'drained' | 'closed';

/** What the parts of one lock manager share. */
export interface Runtime {
  readonly backend: LockBackend;
  readonly clock: Clock;
  readonly random: Random;
  readonly timers: Timers;
  readonly events: LockEvents;
  /** Orders the attempts of all claims. undefined: the backend takes any number at a time. */
  readonly turns: Turns | undefined;
  /** Orders the withdrawals of claims that no caller needs any more before they are granted. */
  readonly withdrawals: Turns | undefined;
  /** The claims of this process that are not gone, and other work with the backend that `close` waits for. */
  readonly unfinished: Unfinished;
  /**
   * Runs work for all callers of the manager outside of the async context of the caller that caused it. Otherwise a
   * timer would run in the call chain and the request of the caller that set Node's timer.
   */
  readonly detached: <T>(work: () => T) => T;
  stage: Stage;
  /** Aborts when the stage is no longer `open`. */
  readonly closing: AbortSignal;
  /** How many calls the backend has answered. */
  answers: number;
  renewedAt: number | undefined;
  /** The latest losses, in order, with the time of each. */
  readonly losses: (Loss & { readonly at: number })[];
}

/** A lost lock, with what the process measured when it noticed the loss. */
export interface Loss extends LossFacts {
  readonly key: string;
  readonly site: string | undefined;
  readonly reason: LossReason;
}

/** How long the core waits for any answer of a backend, in milliseconds. A backend should answer or fail sooner. */
export const CALL_TIMEOUT_MS = 5_000;
const FIRST_RETRY_MS = 50;
const LONGEST_RETRY_MS = 1_000;

/** The backend did not answer in time. It is not known whether the call took effect. */
export class NoAnswerError extends Error {
  constructor(backend: string, withinMs: number) {
    super(`no answer from ${backend} within ${Math.round(withinMs)} ms`);
    this.name = 'NoAnswerError';
  }
}

/** A question to the backend, with what becomes of the answer. */
export interface Question<T> {
  send(): Answer<T>;
  answered(value: T): void;
  failed(error: unknown): void;
}

/**
 * Sends a question at the time `now`, and then calls its `answered` or `failed`, once. `failed` gets a NoAnswerError after
 * `withinMs`. With `keepAlive`, the process does not end before. An answer that is there at once needs no timer.
 */
export function ask<T>(
  runtime: Runtime,
  question: Question<T>,
  now: number,
  withinMs: number,
  keepAlive = false,
): void {
  const { timers } = runtime;
  let answer: Answer<T>;
  try {
    answer = question.send();
  } catch (error) {
    question.failed(error);
    return;
  }
  if (typeof (answer as Promise<T> | undefined)?.then !== 'function') {
    question.answered(answer as T);
    return;
  }
  const unanswered = (): void => question.failed(new NoAnswerError(runtime.backend.name, withinMs));
  const timer = timers.set(now + withinMs, keepAlive, unanswered);
  (answer as Promise<T>).then(
    (value) => {
      if (timers.cancel(timer)) question.answered(value);
    },
    (error: unknown) => {
      if (timers.cancel(timer)) question.failed(error);
    },
  );
}

/** Returns the answer to a call. @throws its error, or NoAnswerError after `withinMs`. */
export function answerTo<T>(runtime: Runtime, send: () => Answer<T>, withinMs = CALL_TIMEOUT_MS): Promise<T> {
  return new Promise((answered, failed) => ask(runtime, { send, answered, failed }, runtime.clock.now(), withinMs));
}

/**
 * Returns how long to wait before the next try, in milliseconds. It doubles with each failure in a row from 50 ms to 1
 * s, and its upper half is random, so that processes which failed together do not retry together.
 */
export function retryDelayMs({ random }: Runtime, failures: number): number {
  const longest = Math.min(LONGEST_RETRY_MS, FIRST_RETRY_MS * 2 ** (failures - 1));
  return longest * (0.5 + random.fraction() / 2);
}

/**
 * Resolves to true after so many milliseconds, or to false when the signal aborts. The process may end meanwhile, unless
 * `keepAlive` is set.
 */
export function pause({ clock }: Runtime, forMs: number, signal?: AbortSignal, keepAlive = false): Promise<boolean> {
  return new Promise((resolve) => {
    const alarm = clock.alarm(forMs, () => {
      stopListening?.();
      resolve(true);
    });
    alarm.keepAlive(keepAlive);
    const aborted = (): void => {
      alarm.cancel();
      resolve(false);
    };
    const stopListening = signal && whenAborted(signal, aborted);
  });
}

/** Counts work that a shutdown waits for. */
export class Unfinished {
  count = 0;
  private readonly waiting: (() => void)[] = [];

  /** Counts one more, until `end` of the result is called. */
  begin(): this {
    this.count += 1;
    return this;
  }

  end(): void {
    this.count -= 1;
    if (this.count === 0 && this.waiting.length > 0) for (const resolve of this.waiting.splice(0)) resolve();
  }

  async none(): Promise<void> {
    while (this.count > 0) await new Promise<void>((resolve) => void this.waiting.push(resolve));
  }
}

/** Lets at most `limit` calls be under way at a time. The others wait in line, in order of arrival. */
export class Turns {
  private underWay = 0;
  /** Those that wait, with how they begin. */
  private readonly line = new Map<object, () => void>();
  private isServing = false;

  constructor(private readonly limit: number) {}

  /** Calls `begin` now, or when it is its turn. Then `end` must be called, once. */
  take(caller: object, begin: () => void): void {
    this.line.set(caller, begin);
    this.serve();
  }

  /** Returns whether it was in line. */
  leave(caller: object): boolean {
    return this.line.delete(caller);
  }

  end(): void {
    this.underWay -= 1;
    this.serve();
  }

  /** It is a loop and no recursion, because each of them may end while it begins. */
  private serve(): void {
    if (this.isServing) return;
    this.isServing = true;
    try {
      for (const [caller, begin] of this.line) {
        if (this.underWay >= this.limit) break;
        this.line.delete(caller);
        this.underWay += 1;
        begin();
      }
    } finally {
      this.isServing = false;
    }
  }
}

/**
 * Calls `listener` with the reason when the signal aborts, at once if it has. Returns how to stop listening.
 *
 * Replaces AbortSignal.any, which leaks memory on Node 20 for every signal that is made from one that lives long.
 */
export function whenAborted(signal: AbortSignal, listener: (reason: unknown) => void): () => void {
  if (signal.aborted) {
    listener(signal.reason);
    return () => undefined;
  }
  const aborted = (): void => listener(signal.reason);
  allowManyListeners(signal);
  signal.addEventListener('abort', aborted, { once: true });
  return () => signal.removeEventListener('abort', aborted);
}

/** One signal, such as that of a shutdown, may end any number of waits. Otherwise Node would warn of a leak. */
export function allowManyListeners(signal: AbortSignal): void {
  try {
    setMaxListeners(0, signal);
  } catch {
    // The signal comes from a polyfill, and has no such limit.
  }
}
