import type { LockBackend } from './lock-backend.interface.js';
import type { Timer } from './utils/timer-heap.js';
import { LockBackendError } from '../errors/lock-backend.error.js';
import type { KeyQueue } from './local-queue.js';
import { answerTo, NoAnswerError } from './backend-call.js';
import type { Runtime } from './runtime.js';
import { Unfinished } from './utils/wait-group.js';

/**
 * How long a shutdown waits for the answer to callers, and for its last withdrawals unless the backend was silent before, in
 * milliseconds. So an application without a backend closes within the 5 s that test runners give to a hook.
 */
const ANSWER_MS = 1_250;
const PATIENCE_MS = 2_500;
/** A timer that rings so late shows that the event loop was blocked. Then answers may wait to be read. */
const BLOCKED_MS = 50;

/** How many open lock managers use a backend. The last one closes it. */
const managersOf = new WeakMap<LockBackend, number>();

/** Ends a lock manager step by step. See `Stage` for what it still does in each. */
export class Lifecycle {
  /** Counts the calls of `run`. A shutdown waits first for those that had begun before. */
  calls = new Unfinished();
  private readonly begun = this.calls;
  /** Counts the bodies that run, whatever became of their locks. */
  readonly bodies = new Unfinished();
  private draining: Promise<void> | undefined;
  private closing: Promise<void> | undefined;
  private drainEnd: Timer | undefined;
  private drainedAt = Infinity;
  private patienceMs = PATIENCE_MS;

  constructor(
    private readonly runtime: Runtime,
    private readonly drainMs: number,
    private readonly queues: ReadonlyMap<string, KeyQueue>,
    private readonly drainStart: AbortController,
  ) {
    const { backend } = runtime;
    managersOf.set(backend, (managersOf.get(backend) ?? 0) + 1);
  }

  get isClosed(): boolean {
    const { stage } = this.runtime;
    return stage === 'drained' || stage === 'closed';
  }

  drain(others?: Promise<unknown>, acceptMs = 0): Promise<void> {
    this.draining ??= this.letBegunCallsEnd(others, acceptMs);
    return this.draining;
  }

  close(): Promise<void> {
    this.closing ??= this.end();
    return this.closing;
  }

  /** Not until no call is left: there may always be one as long as the application takes messages. */
  private async letBegunCallsEnd(others: Promise<unknown> | undefined, acceptMs: number): Promise<void> {
    const { clock, timers } = this.runtime;
    const limitMs = acceptMs + this.drainMs;
    this.drainedAt = clock.now() + limitMs;
    // The shutdown as a whole takes no longer.
    this.patienceMs = Math.max(ANSWER_MS, PATIENCE_MS - acceptMs);
    this.drainEnd = timers.set(this.drainedAt, false, () => this.takeAll());
    this.runtime.stage = 'draining';
    this.calls = new Unfinished();
    this.drainStart.abort();
    await this.waitUpTo(limitMs, () => Promise.allSettled([this.letEnd([this.begun]), others]));
  }

  /**
   * Waits until none of these calls is left, or `drainMs` is over. While no body runs, the backend has to answer. If it is
   * silent, this rejects all callers that wait for a lock.
   */
  private async letEnd(calls: readonly Unfinished[]): Promise<void> {
    const { drainedAt, queues, runtime } = this;
    const { clock } = runtime;
    const haveEnded = (): boolean => calls.every(({ count }) => count === 0);
    while (!haveEnded() && clock.now() < drainedAt) {
      const { answers } = runtime;
      for (const queue of queues.values()) queue.askAgain();
      const waitMs = Math.min(ANSWER_MS, drainedAt - clock.now());
      const due = clock.now() + waitMs;
      await this.waitUpTo(waitMs, () => Promise.all(calls.map((each) => each.none())));
      const wasBlocked = clock.now() - due > BLOCKED_MS;
      if (haveEnded() || wasBlocked || this.bodies.count > 0 || runtime.answers !== answers) continue;
      this.patienceMs = ANSWER_MS;
      this.rejectAll();
      return;
    }
  }

  private rejectAll(): void {
    for (const queue of this.queues.values()) queue.rejectAll(() => closed(queue.key));
  }

  private takeAll(): void {
    this.runtime.stage = 'drained';
    this.rejectAll();
    for (const { holders } of this.queues.values()) holders.takeAll();
  }

  private async end(): Promise<void> {
    const { runtime } = this;
    await this.drain();
    await this.letEnd([this.begun, this.calls]);
    runtime.timers.cancel(this.drainEnd);
    this.takeAll();
    const endsAt = runtime.clock.now() + this.patienceMs;
    await this.waitUpTo(this.patienceMs, () => runtime.unfinished.none());
    runtime.stage = 'closed';
    try {
      await this.waitUpTo(endsAt - runtime.clock.now(), () => closeIfLast(runtime.backend));
    } finally {
      runtime.timers.letProcessEnd();
    }
  }

  /** A shutdown must end even if the backend is dead. */
  private async waitUpTo(limitMs: number, wait: () => Promise<unknown>): Promise<void> {
    await answerTo(this.runtime, wait, limitMs).catch((error: unknown) => {
      if (!(error instanceof NoAnswerError)) throw error;
    });
  }
}

export function closed(key: string): LockBackendError {
  return new LockBackendError(key, 'its lock manager is closed or shutting down, and grants no new locks');
}

async function closeIfLast(backend: LockBackend): Promise<void> {
  const others = managersOf.get(backend)! - 1;
  managersOf.set(backend, others);
  if (others === 0) await backend.close?.();
}
