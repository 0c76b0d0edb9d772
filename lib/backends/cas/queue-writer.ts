import type { TimerHandle, Clock } from '../../core/clock.js';
import { isLockError } from '../../errors/lock.error.js';
import { NotSentError } from '../../errors/not-sent.error.js';
import type { ClaimRequest } from '../../core/lock-backend.interface.js';
import { asWritten, encodeQueue, THIS_WRITE } from './queue-codec.js';
import type { CasStore, Version } from './cas-store.interface.js';
import { type Exchange, type KnownQueue, KnownQueues } from './queue-cache.js';
import type { Leases } from './lease-expiry.js';
import { QueueDraft } from './queue-draft.js';

/** Part of its lease for which a call waits until it can be written together with others. */
const OVERTAKES_AFTER = 1 / 20;

/** Returns the answer of a call. `version` is that of the write, and 0 if there was none. */
export type Decision<T> = (version: Version) => T;

/** The members of a claim through which the writer reports the writes that it makes for that claim. */
export interface WritingClaim {
  readonly request: ClaimRequest;
  onWriteSent(): void;
  /** The store has responded to a write, or the write was certainly not sent. */
  onWriteSettled(): void;
  /** A write has failed with an unknown outcome, so it may have taken effect or may still do so. */
  onWriteFailed(): void;
  renewedBy(heartbeat: Exchange, leaseMs: number): void;
}

/** A call of a claim, as a decision about the queue. */
export interface Call<T> {
  /** Calls that free the key are decided first, then those that keep it, then those that want it. */
  readonly kind: 'withdraw' | 'renew' | 'attempt';
  /** undefined: the call is not about a claim of this process. */
  readonly claim?: WritingClaim;
  /**
   * Changes the draft. Returns `'postponed'` if the call needs a write of its own. An error rejects this call alone.
   */
  readonly decide: (draft: QueueDraft) => Decision<T> | 'postponed';
  /**
   * Called after a conflict, in which the write took `tookMs` and another process wrote the present queue. Returns the
   * answer if the call can wait, so that many processes do not write at once. Default: it is decided again.
   */
  readonly giveWay?: ((present: QueueDraft, tookMs: number) => T | undefined) | undefined;
}

/** A call that waits for its answer. */
class PendingCall {
  isSettled = false;
  /** Whether the store has shown the queue since the call was made. */
  isFresh = false;

  constructor(
    readonly call: Call<unknown>,
    private readonly resolve: (answer: Promise<unknown>) => void,
  ) {}

  /** Answers the call with what the function returns, or rejects it with what the function throws. The first one counts. */
  settle(answer: () => unknown): void {
    if (this.isSettled) return;
    this.isSettled = true;
    this.resolve(new Promise((resolve) => void resolve(answer())));
  }

  reject(error: unknown): void {
    this.settle(() => {
      throw error;
    });
  }
}

/** The calls on one key that wait for the write before them. */
interface PendingCalls {
  readonly calls: PendingCall[];
  /** Writes them without waiting any longer, because the write before them may hang. */
  overtaking?: TimerHandle | undefined;
}

function take(pending: PendingCalls): readonly PendingCall[] {
  pending.overtaking?.cancel();
  pending.overtaking = undefined;
  return pending.calls.splice(0);
}

const ORDER = { withdraw: 0, renew: 1, attempt: 2 };

/**
 * Writes the queues of this process, one write at a time for each key. Calls that come meanwhile are written together,
 * so the claims of one process never cause conflicts with each other, and many of them cost one write.
 *
 * A change is decided on the queue as this process last saw it, because the write fails if that was wrong. A call that
 * changes nothing is decided on a queue that was read since the call was made.
 */
export class QueueWriter {
  private readonly pending = new Map<string, PendingCalls>();
  private readonly listeners = new Map<string, Set<(written: QueueDraft) => void>>();
  private readonly queues: KnownQueues;

  constructor(
    private readonly store: CasStore,
    private readonly leases: Leases,
    private readonly clock: Clock,
  ) {
    this.queues = new KnownQueues(clock, (key) => this.listeners.has(key));
  }

  async read(key: string): Promise<KnownQueue> {
    const sentAt = this.clock.now();
    const current = await this.store.read(key);
    return this.queues.learn(key, current, { sentAt, receivedAt: this.clock.now() });
  }

  /** Makes the call, and returns its answer. Rejects if it is not known whether it took effect. */
  settle<T>(key: string, call: Call<T>): Promise<T> {
    return new Promise<T>((resolve) => {
      const pendingCall = new PendingCall(call, resolve as (answer: Promise<unknown>) => void);
      const pending = this.pending.get(key);
      if (pending === undefined) return this.begin(key, [pendingCall]);
      pending.calls.push(pendingCall);
      // An eviction is not about a claim of this process.
      const leaseMs = call.claim?.request.leaseMs ?? 10_000;
      // The two writes may conflict. Then one of them is decided again.
      pending.overtaking ??= this.clock.setTimeout(() => this.begin(key, take(pending)), leaseMs * OVERTAKES_AFTER);
    });
  }

  /** Calls `written`, a function of its own, after each write of this process, until the returned function is called. */
  listen(key: string, written: (queue: QueueDraft) => void): () => void {
    const all = this.listeners.get(key) ?? new Set();
    this.listeners.set(key, all.add(written));
    return () => {
      all.delete(written);
      if (all.size === 0 && this.listeners.get(key) === all) this.listeners.delete(key);
    };
  }

  private begin(key: string, calls: readonly PendingCall[]): void {
    const pending = { calls: [] };
    this.pending.set(key, pending);
    // Later in this turn, so that the other calls of the turn are in the first write.
    queueMicrotask(() => void this.settleAll(key, calls, pending));
  }

  private async settleAll(key: string, first: readonly PendingCall[], pending: PendingCalls): Promise<void> {
    let calls = first;
    let queue = this.queues.recall(key);
    for (;;) {
      calls = [...calls, ...take(pending)].filter(({ isSettled }) => !isSettled);
      if (calls.length === 0) break;
      if (calls.length > 1) calls = calls.toSorted((a, b) => ORDER[a.call.kind] - ORDER[b.call.kind]);
      try {
        queue = await this.settleOnce(key, calls, queue);
      } catch (error) {
        rejectConcerned(calls, error);
        queue = this.queues.recall(key);
      }
    }
    if (this.pending.get(key) === pending) this.pending.delete(key);
  }

  /** Decides the calls, and writes the queue if one of them changes it. Returns the queue after that. */
  private async settleOnce(key: string, calls: readonly PendingCall[], queue: KnownQueue): Promise<KnownQueue> {
    const draft = new QueueDraft(queue, this.leases);
    const decisions = decideAll(calls, draft);
    if (draft.isChanged) return this.write(key, calls, decisions, queue, draft);
    for (const [call, decision] of decisions) if (call.isFresh) call.settle(() => decision(0n));
    if (calls.every(({ isSettled }) => isSettled)) return queue;
    const current = await this.read(key);
    for (const call of calls) call.isFresh = true;
    return current;
  }

  /** Writes the draft, and answers the calls. After a conflict, only those that can wait. Returns the present queue. */
  private async write(
    key: string,
    calls: readonly PendingCall[],
    decisions: ReadonlyMap<PendingCall, Decision<unknown>>,
    queue: KnownQueue,
    draft: QueueDraft,
  ): Promise<KnownQueue> {
    const { leases, queues, store } = this;
    const claims = [...decisions.keys()].flatMap(({ call }) => call.claim ?? []);
    const value = encodeQueue(draft.entries, (entry) => leases.silentMs(queue, entry));
    const sentAt = this.clock.now();
    for (const claim of claims) claim.onWriteSent();
    const writing = store.write(key, value, queue.version, draft.isNews, leases.longestMs(draft.entries));
    const written = await writing.catch((error: unknown) => {
      for (const claim of claims) {
        if (error instanceof NotSentError) claim.onWriteSettled();
        else claim.onWriteFailed();
      }
      throw error;
    });
    const exchange = { sentAt, receivedAt: this.clock.now() };
    for (const claim of claims) claim.onWriteSettled();
    if (!written.ok) {
      const present = queues.learn(key, written.current, exchange);
      const draftOfPresent = new QueueDraft(present, leases);
      for (const call of calls) call.isFresh = true;
      for (const call of decisions.keys()) {
        const answer = call.call.giveWay?.(draftOfPresent, exchange.receivedAt - sentAt);
        if (answer !== undefined) call.settle(() => answer);
      }
      return present;
    }
    const { version } = written;
    const entries = draft.entries.map((entry) => asWritten(entry, version));
    const present = queues.keep(key, version, entries, exchange);
    for (const claim of claims) {
      const entry = draft.get(claim.request.id);
      if (entry?.heartbeat === THIS_WRITE) claim.renewedBy(exchange, entry.leaseMs);
    }
    for (const [call, decision] of decisions) call.settle(() => decision(version));
    this.listeners.get(key)?.forEach((listener) => listener(draft));
    return present;
  }
}

/** Decides the calls one after the other, each on the draft that the calls before it leave. Rejects those that fail. */
function decideAll(calls: readonly PendingCall[], draft: QueueDraft): ReadonlyMap<PendingCall, Decision<unknown>> {
  const decisions = new Map<PendingCall, Decision<unknown>>();
  for (const each of calls) {
    try {
      const decision = each.call.decide(draft);
      if (decision !== 'postponed') decisions.set(each, decision);
    } catch (error) {
      each.reject(error);
    }
  }
  return decisions;
}

/**
 * Rejects the calls whose write or read failed. After a LockError, such as for a queue that is too long for the store,
 * only the last call is rejected: without it, the others may succeed.
 */
function rejectConcerned(calls: readonly PendingCall[], error: unknown): void {
  const concerned = isLockError(error) ? calls.filter(({ isSettled }) => !isSettled).slice(-1) : calls;
  for (const call of concerned) call.reject(error);
}
