import type { MaybePromise } from './lock-backend.interface.js';
import type { Runtime } from './runtime.js';

/** How long the core waits for any answer of a backend, in milliseconds. A backend should answer or fail sooner. */
export const CALL_TIMEOUT_MS = 5_000;

/** The backend did not answer in time. It is not known whether the call took effect. */
export class NoAnswerError extends Error {
  constructor(backend: string, withinMs: number) {
    super(`no answer from ${backend} within ${Math.round(withinMs)} ms`);
    this.name = 'NoAnswerError';
  }
}

/** A question to the backend, with what becomes of the answer. */
export interface Question<T> {
  send(): MaybePromise<T>;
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
  let answer: MaybePromise<T>;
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
export function answerTo<T>(runtime: Runtime, send: () => MaybePromise<T>, withinMs = CALL_TIMEOUT_MS): Promise<T> {
  return new Promise((answered, failed) => ask(runtime, { send, answered, failed }, runtime.clock.now(), withinMs));
}
