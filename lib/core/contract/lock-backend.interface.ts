import type { RecordStore } from './record-store.interface.js';

/**
 * A backend's response: a plain value if it is available synchronously, as with `MemoryBackend`, and otherwise a
 * promise.
 *
 * @experimental A minor version may change this API.
 */
export type MaybePromise<T> = T | Promise<T>;

/**
 * The contract between the core and the store of the locks.
 *
 * A backend keeps a queue of claims for each key, in order of arrival. A claim holds the key if its position (counted
 * from 1) is at most its own `maxHolders` and that of every claim ahead of it. Shared claims, whose `maxHolders` is
 * Infinity, share the key only with each other.
 *
 * The core does the rest: waiting, deadlines, aborts, retries, renewals, losses, hand-offs within the process, events
 * and errors.
 *
 * What a backend may rely on:
 * - The calls of one claim do not overlap, unless an earlier call has timed out. An attempt or a withdrawal times out
 *   after at most a few seconds, and a renewal after half of the remaining lease.
 * - After the first `withdraw`, the only further call on a claim is another `withdraw`.
 *
 * What a backend must guarantee:
 * - All calls are idempotent for one `ClaimRequest.id`, because any call may be repeated and any response may be lost.
 * - A call takes effect after the earlier calls on the same claim, even if they timed out. A withdrawal that follows an
 *   attempt with an unknown outcome therefore leaves nothing behind in the queue.
 * - A claim whose lease has expired is no longer in the queue, for all processes. Only `attempt` adds it again, at the
 *   end of the queue and with a new sequence.
 * - A call settles in bounded time. A backend that has the result synchronously may return it without a promise.
 * - A timeout measures the server, so time in which the event loop is blocked does not count. A request that has timed
 *   out is canceled on the server.
 * - Renewals and withdrawals do not wait behind attempts for longer than `maxConcurrentAttempts` attempts take.
 * - A backend without claims sends nothing once its cleanup has ended. Only a pending call keeps the process alive.
 * - An attempt or a withdrawal rejects with a LockError only if a retry is pointless, for example because the server is
 *   out of memory or the password is wrong. It rejects with a NotSentError only if it had no effect. Any other
 *   rejection means that the outcome is unknown, and the core retries.
 * - The core retries a withdrawal for twice `leaseMs`. If a backend's claims do not expire by themselves, the backend
 *   itself must continue to retry the withdrawal after that time.
 *
 * @experimental A minor version may change the members of this interface, which affects code that implements or calls
 * them. Passing a backend of a stable entry point in the `backend` option is stable, and so is its `close` method.
 */
export interface LockBackend {
  /** The name of the backend in messages, events and metrics, such as `'redis'`. */
  readonly name: string;

  /**
   * What an error tells users to increase when a lease has expired. A backend that grants another lease than the
   * requested one names its own option here. Default: `'leaseMs'`.
   */
  readonly leaseOption?: string;

  /**
   * Whether a claim stays in its queue for as long as a session of this process lives, even without renewals. The core
   * then goes on calling `renew` after a lease has expired, to learn when the claim is gone. Default: false.
   */
  readonly hasSessions?: boolean;

  /**
   * Whether only the server decides a renewal, however late it is: `renew` prolongs each claim that still holds its key
   * there, and never returns `'lost'` for such a claim. The core then keeps renewing after a lease has expired in
   * this process, so that the key stays with a body that is still running. Default: false.
   */
  readonly acceptsLateRenewals?: boolean;

  /** Whether the backend honors `ClaimRequest.after` now, so that keys can share a round trip. Default: false. */
  readonly acceptsChains?: boolean;

  /**
   * Warnings about settings of the connected servers that may cause lost locks, one sentence each. The list is
   * undefined or empty if there are no warnings. A warning ends when a later check no longer finds its cause.
   */
  readonly warnings?: readonly string[];

  /** Like `warnings`, for what may well be intended. Only the command `check` shows them, and they never fail it. */
  readonly notes?: readonly string[];

  /**
   * How many attempts of one lock manager may be in flight at the same time. Further claims wait in the process until
   * an attempt completes, and that time counts toward the `waitMs` of their callers. The limit keeps renewals and
   * withdrawals from waiting behind thousands of attempts. An attempt counts until its promise settles, even after it
   * has timed out in the core. Requests about reservations have a separate limit of the same size. Default: 1,000.
   */
  readonly maxConcurrentAttempts?: number;

  /** The records of the backend. All processes that share its locks also share its records. */
  readonly records: RecordStore;

  /** Creates a claim. This method sends no request and never throws. */
  claim(request: ClaimRequest): BackendClaim;

  /** Returns the queue of a key in order of arrival. The result is a snapshot, and may already be out of date. */
  inspect(key: string): Promise<readonly QueueEntry[]>;

  /**
   * Lists the keys that have a queue, in any order and possibly with duplicates. A key whose queue is created or
   * removed during the iteration may be missing. The result is meant for diagnostics.
   */
  list(options?: { readonly prefix?: string }): AsyncIterable<string>;

  /**
   * Removes a held or waiting claim from the queue, and grants the claims that can now hold the key. Returns false if
   * the claim was not in the queue. The call is idempotent, but a repeated call may return false.
   *
   * The process that owns the claim learns of the eviction from its next call, or from a notification if the backend
   * sends notifications. Until the claim is withdrawn or its lease would have expired, `renew` returns `'evicted'`, and
   * `attempt` rejects with a LockLostError with the reason `'forced'`. This prevents an evicted claim from rejoining
   * the queue unnoticed. The first `withdraw` of an evicted claim returns `'evicted'`.
   *
   * An evicted reservation is only removed, because it has no process that could be told.
   */
  evict(key: string, id: string): Promise<boolean>;

  /**
   * Creates, reads or changes the reservation of a key in one atomic, linearizable step. Its errors have the same
   * meaning as those of `attempt`. A backend without this method does not support reservations. A backend with it must
   * also honor `ClaimRequest.reservationSequence`.
   *
   * A reservation is an exclusive entry in the key's queue that belongs to no process. It outlives `close`, and its
   * lease has no allowance for adjustments of the clock. It is the first entry, unless a run is in front of it.
   */
  updateReservation?(request: ReservationRequest): MaybePromise<ReservationResponse>;

  /**
   * Loads the client library, if the backend would otherwise load it at its first request. LockModule awaits this
   * method, and fails the startup if it rejects. It must not use the network.
   */
  loadDriver?(): Promise<void>;

  /**
   * Runs the checks of the server that otherwise run in the background, and resolves when `warnings` is complete.
   * Rejects if the server cannot grant locks, for example because a permission is missing. The command `check` calls
   * this method, and so does LockModule in production, in the background. The health indicator calls it while there
   * are warnings. A backend that checks its server before the first request does not need it.
   */
  verify?(): Promise<void>;

  /**
   * Closes the resources that the backend opened. The last lock manager that uses the backend calls this method, after
   * the last claim was withdrawn or abandoned. A held claim that was not withdrawn must stay in its queue until its
   * lease ends, because its code may still be running.
   */
  close?(): Promise<void>;

  /**
   * Makes a closed backend usable again. A lock manager that is created with a backend that an earlier one has closed
   * calls this method, as after a hot reload. The method sends no request. `close` may still be running, and must not
   * close what is opened afterwards. Without this method, a backend with `close` serves only one application.
   */
  reopen?(): void;
}

/**
 * The parameters of a claim, as the core passes them to `LockBackend.claim`.
 *
 * @experimental A minor version may change this API.
 */
export interface ClaimRequest {
  /** The key as the user wrote it: 1 to 1024 bytes of well-formed UTF-8, with any characters. */
  readonly key: string;
  /** A random ID that is unique to the claim. All calls are idempotent for one ID. Users never see the full ID. */
  readonly id: string;
  /**
   * How many claims may hold the key at the same time as this one, including this one. It is 1 for an exclusive lock, n
   * for a semaphore with the limit n, and Infinity for a shared lock.
   */
  readonly maxHolders: number;
  /**
   * The lease duration in milliseconds: how long the claim stays in the queue, waiting or held, if its process sends no
   * further request. A backend with sessions may use its own duration instead.
   */
  readonly leaseMs: number;
  /**
   * Makes the claim a run: the sequence of the reservation under which it holds the key. A run is exclusive, and its
   * attempts always have `enqueue: false`.
   *
   * If the first entry of the queue is that reservation, the attempt inserts the claim in front of it with a new
   * sequence. All waiters then get even larger sequences, in the same order. Otherwise the attempt is refused, even if
   * the queue is empty. Once a run is in the queue, it behaves like any other claim.
   */
  readonly reservationSequence?: bigint | undefined;
  /**
   * Chains this exclusive claim to a claim on another key, whose attempt has just been made. The first attempt must be
   * refused unless that claim holds its key, and may be refused in any case. All attempts have `enqueue: false`.
   */
  readonly after?: Pick<ClaimRequest, 'id' | 'key'> | undefined;
  /**
   * A description of the process for diagnostics: 1 to 200 bytes of well-formed UTF-8. The backend stores it with the
   * claim and never interprets it.
   */
  readonly process?: string | undefined;
}

/**
 * A request of `LockBackend.updateReservation`.
 *
 * @experimental A minor version may change this API.
 */
export type ReservationRequest =
  /**
   * Reserves a key whose queue is empty, with the next sequence and the revision 0. If `owner` already has the
   * reservation, it increases the revision by 1, and leaves the lease unchanged.
   */
  | {
      readonly type: 'reserve';
      readonly key: string;
      /** The ID of the entry, if this request creates it. A repeated request has the same ID. */
      readonly id: string;
      /** The owner of the reservation: 1 to 256 bytes of well-formed UTF-8, with any characters. */
      readonly owner: string;
      /** The lease duration: a whole number of milliseconds, from 1 to 400 days. */
      readonly ttlMs: number;
      /** A description of the process. See `ClaimRequest.process`. */
      readonly process?: string | undefined;
    }
  /** Changes nothing, and only returns the entry. */
  | { readonly type: 'read'; readonly key: string }
  /**
   * Extends, shortens or releases the reservation, if it still has this sequence and this revision. A new lease
   * increases the revision by 1.
   */
  | {
      readonly type: 'change';
      readonly key: string;
      readonly sequence: bigint;
      readonly revision: number;
      /** The lease duration from now on, in whole milliseconds. 0 releases the reservation. */
      readonly ttlMs: number;
    };

/**
 * The response to a ReservationRequest.
 *
 * @experimental A minor version may change this API.
 */
export interface ReservationResponse {
  /** Whether the request has created or removed the reservation, or increased its revision. */
  readonly isApplied: boolean;
  /** The key's reservation after the request, or else its first holder. It is undefined if the key is free. */
  readonly entry: QueueEntry | undefined;
}

/**
 * The requests that the core can send to the backend for one claim.
 *
 * @experimental A minor version may change this API.
 */
export interface BackendClaim {
  /**
   * Adds the claim to the queue unless it is already there, restarts its lease, and returns its status. A grant may
   * instead continue a recent lease (see `HeldStatus.leaseAgeMs`).
   *
   * With `enqueue: false`, a claim that is not granted is removed from the queue in the same atomic step. This also
   * applies to a claim that has been waiting, so the final attempt of a waiting claim also acts as its withdrawal.
   *
   * A repeated attempt of a waiting claim must not cause a write if nothing has changed. Otherwise the waiters would
   * notify each other forever.
   */
  attempt(options: { readonly enqueue: boolean }): MaybePromise<ClaimStatus>;

  /**
   * Renews the lease of a held claim. It never adds a claim that is no longer in the queue, and never succeeds for one
   * that the queue lists as a waiter, as it may after a failover. A rejection means that the outcome is unknown.
   *
   * @param leaseMs The duration of the lease from now on. It equals `ClaimRequest.leaseMs`, with one exception: during
   * a shutdown, the last renewal names the time after which the claim is to expire, because no withdrawal follows.
   */
  renew(leaseMs: number): MaybePromise<RenewResult>;

  /**
   * Removes the held or waiting claim from the queue, and grants the claims that can now hold the key.
   */
  withdraw(): MaybePromise<WithdrawResult>;

  /**
   * Registers `notify`, which the backend calls when another request may be useful. A waiter then sends an attempt, and
   * a holder sends a renewal. The core calls `watch` before the first attempt, and calls the returned function to
   * unsubscribe. Notifications only save time, and safety never depends on them: they may be late, duplicated, spurious
   * or missing.
   *
   * A notification with a `held` status grants the claim without another request. The core accepts the notification
   * only if its sequence equals the sequence in the latest response, because a late notification may be about an
   * earlier entry of the claim in the queue. The lease then counts from the attempt that got that response.
   */
  watch?(notify: (status?: ClaimStatus) => void): () => void;
}

/**
 * The result of a renewal:
 * - `'renewed'`: the lease has restarted, and counts from the time at which the renewal was sent.
 * - `'lost'`: the claim no longer holds the key, and is permanently lost.
 * - `'evicted'`: the claim is permanently lost because `evict` removed it.
 *
 * @experimental A minor version may change this API.
 */
export type RenewResult = 'renewed' | 'lost' | 'evicted';

/**
 * The result of a withdrawal: whether the claim was in the queue, or `'evicted'` if `evict` had removed it.
 *
 * @experimental A minor version may change this API.
 */
export type WithdrawResult = boolean | 'evicted';

/**
 * The status of a claim, as an attempt or a notification reports it.
 *
 * @experimental A minor version may change this API.
 */
export type ClaimStatus = HeldStatus | WaitingStatus;

/**
 * The status of a claim that holds the key.
 *
 * @experimental A minor version may change this API.
 */
export interface HeldStatus {
  readonly held: true;
  /**
   * The sequence number of the claim, below 2^53. It increases from one granted claim to the next, even across empty
   * queues, restarts and failovers. It does not change once the claim is granted, but the sequence of a waiter may
   * increase when a run starts (see `ClaimRequest.reservationSequence`). Fencing tokens are derived from it.
   */
  readonly sequence: bigint;
  /**
   * Distinguishes claims that joined the queue together and got the same sequence. It counts from 0 to at most 1023, in
   * queue order. Only claims with a `maxHolders` above 1 can have the same sequence. Default: 0.
   */
  readonly ordinal?: number;
  /**
   * The lease duration that the backend granted, in milliseconds. It is Infinity if the claim never expires, as with
   * `MemoryBackend`.
   */
  readonly leaseMs: number;
  /**
   * How much of the lease had already passed when the attempt was sent, in milliseconds, if the attempt has not
   * restarted it. It must include any time in which the machine was suspended. Default: 0.
   */
  readonly leaseAgeMs?: number;
}

/**
 * The status of a claim that does not hold the key, because other claims are ahead of it.
 *
 * @experimental A minor version may change this API.
 */
export interface WaitingStatus {
  readonly held: false;
  /** How many claims are ahead in the queue, including the holders. */
  readonly ahead: number;
  /**
   * The sequence that the claim will have when it is granted, if the backend assigns sequences when claims join the
   * queue. Without a sequence, a notification cannot grant the claim, and only triggers another attempt.
   */
  readonly sequence?: bigint;
  /**
   * The delay before the next attempt if no notification arrives, in milliseconds. The backend must keep the claim in
   * the queue for longer than this delay.
   */
  readonly retryAfterMs: number;
}

/**
 * One claim or reservation in the queue of a key, as `inspect` returns it.
 *
 * @experimental A minor version may change this API.
 */
export interface QueueEntry {
  readonly id: string;
  readonly maxHolders: number;
  readonly held: boolean;
  /** Every holder has a sequence. A waiter has none if the backend assigns sequences only when it grants claims. */
  readonly sequence?: bigint;
  readonly ordinal?: number;
  /** The remaining time of the lease, in milliseconds. With `hasSessions`, it is the longest time to the expiry. */
  readonly leaseLeftMs: number;
  /** When the claim joined the queue, in milliseconds since 1970 on the backend's clock. */
  readonly since?: number;
  /** The value of `ClaimRequest.process`, if the claim has one. */
  readonly process?: string;
  /**
   * Present if the entry is a reservation. A reservation always has a `sequence`, which never changes. Its `held` is
   * false while a run is in front of it.
   */
  readonly reservation?: {
    readonly owner: string;
    /** How many times the reservation has been confirmed or extended. */
    readonly revision: number;
    /** When the reservation ends, in milliseconds since 1970. It is used only for display. */
    readonly expiresAt: number;
  };
}

/**
 * Returns the name of a claim, which consists of the last characters of its ID. The name is enough to identify the
 * claim, but not to send requests on its behalf.
 *
 * @internal
 */
export function getClaimName(id: string): string {
  return id.slice(-8);
}
