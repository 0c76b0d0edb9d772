/** What a backend answers: a value if it knows the answer at once, as one in memory does, otherwise a promise. */
export type MaybePromise<T> = T | Promise<T>;

/**
 * The contract between the core and the store of the locks.
 *
 * A backend keeps a queue of claims for each key, in order of arrival, and applies the rule of `sharing-rule.ts`. The
 * core does the rest: waiting, deadlines, aborts, retries, renewals, losses, hand-offs within the process, events and
 * errors.
 *
 * What a backend may rely on:
 * - The calls of one claim do not overlap, unless an earlier one was not answered for so long that the core counts it
 *   as lost: for seconds, or for a renewal half of what was left of the lease.
 * - After the first `withdraw`, a claim is only withdrawn again.
 *
 * What a backend must guarantee:
 * - Every call may be repeated and every answer may get lost. So all calls are idempotent for one `ClaimRequest.id`.
 * - A call takes effect after the earlier calls on the same claim, even if they timed out. So a withdrawal that
 *   follows an attempt of unknown outcome leaves nothing behind in the queue.
 * - A claim whose lease has ended is no longer in the queue, for all processes. Only `attempt` brings it back: at the
 *   end of the queue and with a new sequence.
 * - A call settles in bounded time. A backend that knows the answer may return it without a promise.
 * - An attempt or a withdrawal that rejects with a LockError is final, because a retry is pointless: the server is out
 *   of memory, or the password is wrong. One with a NotSentError had no effect. Any other rejection means "not known",
 *   and the core asks again. It retries a withdrawal for two leases. If the claims of a backend do not expire by
 *   themselves, the backend goes on from there.
 */
export interface LockBackend {
  /** Name in messages, events and metrics, such as `'redis'`. */
  readonly name: string;

  /** Settings of the connected servers that may cost locks, one sentence each. undefined or empty: none found. */
  readonly warnings?: readonly string[];

  /**
   * How many attempts of a lock manager may be under way at a time. Further claims wait in the process until one of these
   * attempts is answered, within the `waitMs` of their callers. So renewals and withdrawals need not wait behind
   * thousands of attempts. Default: no limit.
   */
  readonly maxConcurrentAttempts?: number;

  /**
   * Whether a withdrawal has been written to the socket when the present turn of the event loop ends, or the process exits
   * before. Then a locked method does not wait for its answer. Default: false.
   */
  readonly flushesReleases?: boolean;

  /** Creates a claim. Sends nothing, and never throws. */
  claim(request: ClaimRequest): BackendClaim;

  /** Returns the queue of a key, front first. A report for people, and out of date when it arrives. */
  inspect(key: string): Promise<readonly QueueEntry[]>;

  /**
   * Returns the keys that have a queue, in no order, each at least once unless it came or went meanwhile. A report for
   * people.
   */
  list(options?: { readonly prefix?: string }): AsyncIterable<string>;

  /**
   * Takes a claim out of the queue, held or waiting, and grants the claims that hold the key now. Returns false if it
   * was not in the queue. Idempotent, like all calls; the answer to a repeated call may be false.
   *
   * The process of the claim learns it from its next call, and from a notification if the backend has any. Until the
   * claim is withdrawn, which returns false, or its lease would have ended, `renew` answers `'evicted'`, and `attempt`
   * rejects with a LockLostError of the reason `'forced'`. So an evicted claim does not come back unnoticed.
   */
  evict(key: string, id: string): Promise<boolean>;

  /**
   * Keeps the report of a lock manager for `REPORT_LIFETIME_MS`, in place of its previous one. undefined: deletes it. `id` is
   * random, and names the manager. The calls with one id do not overlap. Default: no process tells the others anything, and
   * the lock dashboard knows only the queues.
   */
  writeReport?(id: string, report: string | undefined): Promise<void>;

  /** Returns the reports of all lock managers that use the same locks. `list` leaves them out. */
  readReports?(): Promise<readonly StoredReport[]>;

  /** Closes what the backend opened. Called once, after the last claim was withdrawn or given up. */
  close?(): Promise<void>;
}

/** How long a report is kept after its process has written it, in milliseconds. */
export const REPORT_LIFETIME_MS = 30_000;

export interface StoredReport {
  /** The text that was published: at most 4,000 bytes. */
  readonly report: string;
  /** How long ago, in milliseconds, by the clock of the store. So it shows a process that has fallen silent. */
  readonly ageMs: number;
  /**
   * Where the process keeps its locks, such as a prefix, if that is another place than that of the reader. Then the two do
   * not exclude each other. A backend may return such reports if it finds them easily.
   */
  readonly namespace?: string;
}

export interface ClaimRequest {
  /** The key as the user wrote it: 1 to 1024 bytes of well-formed UTF-8, with any characters. */
  readonly key: string;
  /** Random and unique for each claim. All calls are idempotent for one id. It is never shown as a whole. */
  readonly id: string;
  /**
   * How many claims may hold the key together with this one, itself included. 1: exclusive, n: semaphore, Infinity:
   * shared.
   */
  readonly maxHolders: number;
  /**
   * Lease duration in milliseconds: how long the claim stays in the queue, waiting or held, if its process sends
   * nothing. A backend with sessions may use a duration of its own.
   */
  readonly leaseMs: number;
  /**
   * Whether the lease ends when the clock of the store says so, and each renewal may make it longer, as `@nestjs/locks` demands.
   * Such a claim never waits. Default: false, and the backend allows for a clock that is set.
   */
  readonly hasExactLease?: boolean;
  /**
   * Description of the process, for people: 1 to 200 bytes of well-formed UTF-8. Stored with the claim, and never
   * interpreted.
   */
  readonly owner?: string | undefined;
}

/** One claim as its backend sees it. */
export interface BackendClaim {
  /**
   * Joins the queue unless the claim is in it, restarts its lease, and returns its status.
   *
   * With `enqueue: false`, a claim that is not granted leaves the queue in the same step, so nothing of it is left.
   * That applies to a claim that has waited, too: its last attempt withdraws it.
   *
   * A waiting claim that asks again must not cause a write if nothing changed. Otherwise the waiters would notify each
   * other for ever.
   */
  attempt(options: { readonly enqueue: boolean }): MaybePromise<ClaimStatus>;

  /**
   * Renews a held claim. `leaseMs` is the duration of the lease from now on. Without `hasExactLease`, it differs from
   * that of the request only in the last call of a process that closes and keeps the key locked for a while.
   *
   * `'renewed'`: the lease restarted when this call was sent. `'lost'`: the claim is lost for good. `'evicted'`: the same,
   * because of `evict`. Rejects: not known. Never brings back a claim that is not in the queue.
   */
  renew(leaseMs: number): MaybePromise<RenewResult>;

  /**
   * Takes the claim out of the queue, held or waiting, and grants the claims that hold the key now. false: it was not
   * in the queue.
   */
  withdraw(): MaybePromise<boolean>;

  /**
   * Calls `notify` when another request may be useful: a waiter then attempts, a holder renews. Called before the first
   * attempt. The returned function ends the notifications. A notification saves time, and safety never depends on it:
   * it may come late, twice, without a reason or not at all.
   *
   * A notification with a status that is `held` saves the waiter its request. The core believes it if its sequence is
   * that of the latest answer, because a late one may be about an earlier stay in the queue. The lease counts from that
   * attempt.
   */
  watch?(notify: (status?: ClaimStatus) => void): () => void;
}

export type RenewResult = 'renewed' | 'lost' | 'evicted';

export type ClaimStatus = HeldStatus | WaitingStatus;

export interface HeldStatus {
  readonly held: true;
  /**
   * Number of the claim, below 2^53. Rises from one claim that is granted to the next, over empty queues, restarts and
   * failovers, and stays the same while the claim is in the queue. Fencing tokens are made of it.
   */
  readonly sequence: bigint;
  /**
   * Tells apart the claims that joined together and got one sequence, 0 to 1023, in order. Only claims with a
   * `maxHolders` above 1 can have the same sequence. Default: 0.
   */
  readonly ordinal?: number;
  /**
   * Lease duration that the backend granted, in milliseconds. Infinity: the claim lives in this process and does not
   * expire.
   */
  readonly leaseMs: number;
}

export interface WaitingStatus {
  readonly held: false;
  /** How many claims are ahead, holders included. */
  readonly ahead: number;
  /**
   * The sequence that the claim will hold with, if the backend gives it on joining. Without it, notifications are only
   * hints.
   */
  readonly sequence?: bigint;
  /**
   * After how many milliseconds to ask again without a notification. The claim stays in the queue for longer than that.
   */
  readonly retryAfterMs: number;
}

/** One claim in the queue of a key, as `inspect` returns it. */
export interface QueueEntry {
  readonly id: string;
  readonly maxHolders: number;
  readonly held: boolean;
  /** Known for every holder. A backend that gives sequences with the grant has none for a waiter. */
  readonly sequence?: bigint;
  readonly ordinal?: number;
  /** How much of the lease is left, in milliseconds. */
  readonly leaseLeftMs: number;
  /** When the claim joined, in milliseconds since 1970 by the clock of the backend. */
  readonly since?: number;
  /** `ClaimRequest.owner`, if it was given. */
  readonly owner?: string;
}

/** Returns the end of a claim's id: enough to tell claims apart, too little to act for one. */
export function getClaimName(id: string): string {
  return id.length <= 8 ? id : `…${id.slice(-8)}`;
}
