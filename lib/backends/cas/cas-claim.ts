import type { BackendClaim, ClaimRequest, ClaimStatus, RenewResult } from '../../core/lock-backend.interface.js';
import type { Clock, Random } from '../../core/clock.js';
import { LockLostError } from '../../errors/lock-lost.error.js';
import { type Entry, THIS_WRITE } from './queue-codec.js';
import type { CasStore, Version } from './cas-store.interface.js';
import type { Exchange } from './queue-cache.js';
import type { Leases } from './lease-expiry.js';
import { QueueDraft } from './queue-draft.js';
import type { Decision, QueueWriter, WritingClaim } from './queue-writer.js';
import { departuresBefore, TurnWatch } from './wakeup-filter.js';

/**
 * A waiting claim restarts its lease after these parts of it, at random in between. With a fixed time, claims that
 * joined together would always write together.
 */
const HEARTBEAT_AFTER = { earliest: 0.35, latest: 0.6 };
/** A claim is postponed after so many conflicts, by this part of its lease at most. */
const POSTPONED = { heartbeat: { after: 2, by: 1 / 10 }, joining: { after: 16, by: 1 / 5 } };
/** The core may ask again after this part of `retryAfterMs`. */
const ASKS_AFTER = 0.9;
/** How much later a write may take effect after the store failed to answer it, in milliseconds. */
const LATEST_WRITE_MS = 250;
/**
 * After which part of the time since the last departure the next waiter asks a store without notifications again, on
 * average, and after how many milliseconds. So a lock that was held for a short time is free for a short time. A claim that
 * has to wait for the departure of _n_ others asks _n_ times less often.
 */
const POLL = { part: 1 / 2, leastMs: 5, mostMs: 100 };

/** What the claims of a backend share. */
export interface CasParts {
  readonly store: CasStore;
  readonly writer: QueueWriter;
  readonly leases: Leases;
  readonly clock: Clock;
  readonly random: Random;
}

/** One claim of this process, and what the process knows of it beyond its entry in the queue. */
export class CasClaim implements BackendClaim, WritingClaim {
  /** How many of its writes were not answered. Each may have taken effect, or may still. */
  private unanswered = 0;
  /** When the store last failed to answer one. */
  private failedAt = Infinity;
  /** The write that last restarted its lease, as far as known. */
  private heartbeat: (Exchange & { readonly leaseMs: number }) | undefined;
  /** When the claim restarts its lease again, if it waits. */
  private heartbeatDueAt = -Infinity;
  /** How many attempts were made, and the latest one that was answered. */
  private attempts = 0;
  private answered = 0;
  /** How many writes of its attempts in a row met one of another process. */
  private conflicts = 0;
  /** Its sequence by the latest answer. */
  private sequence: Version | undefined;
  private isWithdrawn = false;
  private withdrawal: Promise<boolean> | undefined;
  private notify: (() => void) | undefined;
  private readonly turn: TurnWatch;
  /** How many claims have to leave before this one holds the key, and since when it has been that many. */
  private place = { departures: 0, since: 0 };
  /** Ends the notifications of the store. */
  private unwatchStore: (() => void) | undefined;

  constructor(
    private readonly parts: CasParts,
    readonly request: ClaimRequest,
  ) {
    this.turn = new TurnWatch(parts.clock, () => this.notify?.());
  }

  async attempt({ enqueue }: { readonly enqueue: boolean }): Promise<ClaimStatus> {
    const askedAt = this.parts.clock.now();
    const attempt = (this.attempts += 1);
    this.turn.reading();
    const decide = (draft: QueueDraft): Decision<ClaimStatus> | 'postponed' => {
      // A later attempt may have put the claim into the queue again, and its answer is on its way (seed 84065138).
      if (attempt < this.attempts && this.hasExpired()) throw new Error('a later attempt has replaced this one');
      return this.join(draft, enqueue, askedAt);
    };
    const giveWay = enqueue ? this.giveWay.bind(this) : undefined;
    const status = await this.parts.writer.settle(this.request.key, { kind: 'attempt', claim: this, decide, giveWay });
    // An answer may come after that to a later attempt.
    if (attempt < this.answered) return status;
    this.answered = attempt;
    this.sequence = status.sequence;
    if (status.held) this.ignoreStore();
    return status;
  }

  renew(leaseMs: number): Promise<RenewResult> {
    const decide = (draft: QueueDraft): Decision<RenewResult> => this.keep(draft, leaseMs);
    return this.parts.writer.settle(this.request.key, { kind: 'renew', claim: this, decide });
  }

  /** Two withdrawals at once are one. Otherwise the second would find the claim gone, which means a loss. */
  withdraw(): Promise<boolean> {
    const decide = (draft: QueueDraft): Decision<boolean> => this.leave(draft, (wasQueued) => wasQueued);
    this.isWithdrawn = true;
    this.withdrawal ??= this.parts.writer
      .settle(this.request.key, { kind: 'withdraw', claim: this, decide })
      .finally(() => (this.withdrawal = undefined));
    return this.withdrawal;
  }

  watch(notify: () => void): () => void {
    const { key, id } = this.request;
    const ignoreWrites = this.parts.writer.listen(key, (queue) => {
      if (this.turn.isWaiting && queue.isHeld(id)) this.notify?.();
    });
    this.notify = notify;
    return () => {
      ignoreWrites();
      this.notify = undefined;
      this.ignoreStore();
    };
  }

  onWriteSent(): void {
    this.unanswered += 1;
  }

  onWriteSettled(): void {
    this.unanswered -= 1;
  }

  onWriteFailed(): void {
    this.failedAt = this.parts.clock.now();
  }

  /** Records a heartbeat. Answers may overtake each other. */
  renewedBy(heartbeat: Exchange, leaseMs: number): void {
    if (this.heartbeat !== undefined && heartbeat.sentAt <= this.heartbeat.sentAt) return;
    const { earliest, latest } = HEARTBEAT_AFTER;
    this.heartbeat = { leaseMs, ...heartbeat };
    const after = earliest + (latest - earliest) * this.parts.random.fraction();
    this.heartbeatDueAt = heartbeat.sentAt + this.request.leaseMs * after;
  }

  private ignoreStore(): void {
    this.turn.end();
    this.unwatchStore?.();
    this.unwatchStore = undefined;
  }

  private join(draft: QueueDraft, enqueue: boolean, askedAt: number): Decision<ClaimStatus> | 'postponed' {
    const { leases } = this.parts;
    const { key, id, leaseMs, maxHolders } = this.request;
    if (this.isWithdrawn) throw new Error('the claim was withdrawn meanwhile');
    if (draft.isEvicted(id)) throw new LockLostError(key, 'forced');
    // After the end of its lease the claim joins anew, because others may have been granted the key.
    if (this.hasExpired()) draft.remove(id);
    if (draft.get(id) === undefined) {
      const ordinal = draft.nextOrdinal(maxHolders);
      if (ordinal === undefined) return 'postponed';
      if (!enqueue && !draft.admits(maxHolders)) return this.refuse(draft, draft.claims.length);
      draft.join(this.newEntry(ordinal));
    }
    const isHeld = draft.isHeld(id);
    if (!isHeld && !enqueue) return this.refuse(draft, draft.aheadOf(id).length);

    // A grant needs a heartbeat of this very call, because the machine may have been suspended since the last one.
    if (isHeld || askedAt >= this.heartbeatDueAt) draft.renew(id, leaseMs);
    draft.removeExpired();
    const entry = draft.get(id)!;
    const { ordinal } = entry;
    const sequenceAt = (version: Version): Version => (entry.sequence === THIS_WRITE ? version : entry.sequence);
    if (isHeld) {
      return (version) => {
        const ownMs = leases.ownMs(this.heartbeat!, leaseMs);
        return { held: true, sequence: sequenceAt(version), ordinal, leaseMs: ownMs };
      };
    }
    // Before the queue is written or read, so that no change after that is missed. A free lock does without, because a
    // store that watches one key may receive the changes of all.
    if (this.notify !== undefined) this.unwatchStore ??= this.parts.store.watch?.(key, () => this.turn.changed());
    const ahead = draft.aheadOf(id);
    const departures = departuresBefore(maxHolders, ahead);
    const expiresInMs = draft.firstExpiryMs(ahead);
    return (version) => {
      this.conflicts = 0;
      this.turn.answered(departures);
      const retryAfterMs = this.retryAfterMs(expiresInMs, departures);
      return { held: false, sequence: sequenceAt(version), ahead: ahead.length, retryAfterMs };
    };
  }

  /**
   * Another process was faster. A claim that has to wait for others anyway gives way, for a random time that grows with
   * each conflict. It depends on the speed of the store, which falls if many processes write. A claim that could not join
   * tries again with its next attempt.
   */
  private giveWay(present: QueueDraft, tookMs: number): ClaimStatus | undefined {
    const { id, leaseMs } = this.request;
    const { clock, random } = this.parts;
    this.conflicts += 1;
    const isJoining = present.get(id) === undefined;
    const { after, by } = isJoining ? POSTPONED.joining : POSTPONED.heartbeat;
    // The first write after a pause shows the present queue. Only one that follows at once is likely to succeed.
    if (this.conflicts < after || this.conflicts % 2 === 1 || present.isHeld(id)) return undefined;
    const pauseMs = Math.min(tookMs * 2 ** (this.conflicts / 2), leaseMs * by) * random.fraction();
    if (isJoining) return { held: false, ahead: present.claims.length, retryAfterMs: 1 + pauseMs };
    this.heartbeatDueAt = clock.now() + pauseMs;
    return undefined;
  }

  /** The claim does not wait, and leaves nothing behind. */
  private refuse(draft: QueueDraft, ahead: number): Decision<ClaimStatus> {
    return this.leave(draft, () => ({ held: false, ahead, retryAfterMs: this.request.leaseMs }));
  }

  private keep(draft: QueueDraft, leaseMs: number): Decision<RenewResult> {
    const { id } = this.request;
    if (draft.isEvicted(id)) return () => 'evicted';
    const entry = draft.get(id);
    if (entry === undefined || this.hasExpired() || entry.sequence !== this.sequence) {
      // With another sequence, a late write has put the claim back after it had been dropped and others were granted
      // the key.
      draft.remove(id);
      return () => 'lost';
    }
    draft.renew(id, leaseMs);
    return () => 'renewed';
  }

  /** Takes the claim out of the queue, so that no earlier write can put it back. */
  private leave<T>(draft: QueueDraft, answer: (wasQueued: boolean) => T): Decision<T> {
    const { id } = this.request;
    const wasQueued = draft.get(id) !== undefined && !this.hasExpired();
    if (draft.remove(id)) return () => answer(wasQueued);
    if (this.unanswered === 0) return () => answer(false);
    // The same queue with a new version makes the earlier write fail.
    if (draft.version !== null) {
      draft.isChanged = true;
      return () => answer(false);
    }
    // An empty queue has no version to change. So the core repeats the withdrawal until the earlier write would have
    // arrived.
    const leftMs = this.failedAt + LATEST_WRITE_MS - this.parts.clock.now();
    return () => {
      if (leftMs > 0) throw new Error('an earlier write of the claim may still arrive');
      return answer(false);
    };
  }

  /** By the clock of its own process, a claim lasts no longer than by any other. */
  private hasExpired(): boolean {
    return this.heartbeat !== undefined && this.parts.clock.now() - this.heartbeat.sentAt >= this.heartbeat.leaseMs;
  }

  private newEntry(ordinal: number): Entry {
    const { id, maxHolders, leaseMs, hasExactLease = false, owner } = this.request;
    const since = this.parts.clock.wall();
    const written = { sequence: THIS_WRITE, heartbeat: THIS_WRITE, silentMs: 0 };
    return { id, maxHolders, leaseMs, hasExactLease, since, owner, evicted: false, ordinal, ...written };
  }

  /**
   * When the next heartbeat is due; sooner if a claim ahead may expire before, or if the store has no notifications.
   */
  private retryAfterMs(expiresInMs: number, departures: number): number {
    const { clock, store } = this.parts;
    const heartbeatMs = (this.heartbeatDueAt - clock.now()) / ASKS_AFTER;
    const pollMs = store.watch === undefined ? this.pollMs(departures) : Infinity;
    return Math.max(1, Math.min(heartbeatMs, expiresInMs + 1, pollMs));
  }

  private pollMs(departures: number): number {
    const { clock, random } = this.parts;
    const now = clock.now();
    if (this.place.departures !== departures) this.place = { departures, since: now };
    const { part, leastMs, mostMs } = POLL;
    const eachMs = Math.min(mostMs, Math.max(leastMs, (now - this.place.since) * part));
    return departures * eachMs * (0.5 + random.fraction());
  }
}
