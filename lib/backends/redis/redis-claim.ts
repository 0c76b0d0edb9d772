import type {
  BackendClaim,
  ClaimRequest,
  ClaimStatus,
  HeldStatus,
  RenewResult,
  WithdrawResult,
} from '../../core/contract/lock-backend.interface.js';
import { LockLostError } from '../../errors/lock-lost.error.js';
import type { RedisBucket } from './redis-bucket.js';

/**
 * The longest delay between the attempts of a waiting claim, as a multiple of the lease duration. The Lua script keeps
 * a waiting claim in the queue for 1.6 times the lease duration.
 */
const RETRY_DELAY_LEASE_FACTOR = 1.1;

type NotificationCallback = (status?: ClaimStatus) => void;

/** The reply to an attempt, as `calls.lua.ts` documents it. A number is the sequence of a grant. */
type AttemptReply =
  | number
  | ['waiting', sequence: number, ahead: number, holderRemainingMs: number, holderLeaseMs: number, epoch: string]
  | ['refused', ahead: number]
  | ['outdated', sequence: number]
  | ['late' | 'evicted' | 'unsubscribed'];

/** One claim on Redis. Translates attempts, renewals and the withdrawal into calls of the Lua script. */
export class RedisClaim implements BackendClaim {
  private readonly queueKey: string;
  /** The claim in the format of `queue.lua.ts`, without the description of the process, which only attempts send. */
  private readonly encodedClaim: string;
  /**
   * The channel subscription that an attempt had to wait for, if any. Later attempts and the withdrawal wait for it
   * too, so that all requests are sent in order.
   */
  private pendingSubscription: Promise<void> | undefined = undefined;
  /** The serial number of the latest attempt or withdrawal that was sent. The first request has the number 1. */
  private lastRequestNumber = 0;
  /** The serial number of the latest attempt whose reply contained a sequence. */
  private sequenceAttemptNumber = 0;
  /**
   * The sequence from the reply to attempt `sequenceAttemptNumber`. The sequence is recorded even if that attempt has
   * already timed out in the core.
   */
  private sequence = 0;
  /**
   * The sequence and the epoch of the last `waiting` reply. The epoch is empty once the claim has given up that
   * sequence.
   */
  private lastWaitingReply = { sequence: 0, epoch: '' };
  private wasNotifiedOfGrant = false;
  private notify: NotificationCallback | undefined = undefined;

  /** @param processId Identifies this process in encoded claims and in channel names. */
  constructor(
    private readonly bucket: RedisBucket,
    private readonly request: ClaimRequest,
    processId: string,
  ) {
    const { key, id, maxHolders, leaseMs } = request;
    this.queueKey = bucket.getQueueKey(key);
    // Use `join`, because the result of a template literal would keep its intermediate strings in memory.
    this.encodedClaim = [maxHolders === Infinity ? 0 : maxHolders, Math.ceil(leaseMs), processId, `${id} `].join(':');
  }

  attempt({ enqueue }: { readonly enqueue: boolean }): Promise<ClaimStatus> {
    const { channel } = this.bucket;
    const subscription = channel.isSubscribed ? undefined : channel.subscribe();
    if (enqueue) this.pendingSubscription = subscription;
    // Without `enqueue`, do not wait: the claim then needs the subscription only to learn of an eviction.
    else subscription?.catch(() => undefined);
    if (this.pendingSubscription === undefined) return this.sendAttempt(enqueue);
    const ready = enqueue ? this.pendingSubscription : this.pendingSubscription.catch(() => undefined);
    return ready.then(() => this.sendAttempt(enqueue));
  }

  renew(leaseMs: number): Promise<RenewResult> {
    const payload = `${Math.ceil(leaseMs)} ${this.sequence} ${this.encodedClaim}`;
    return this.bucket.call('renew', this.queueKey, payload, parseRenewal, isRenewed);
  }

  withdraw(): Promise<WithdrawResult> {
    return this.pendingSubscription === undefined
      ? this.sendWithdrawal()
      : this.pendingSubscription.catch(() => undefined).then(() => this.sendWithdrawal());
  }

  watch(notify: NotificationCallback): () => void {
    const { id } = this.request;
    const { listeners } = this.bucket.channel;
    this.notify = notify;
    listeners.set(id, this);
    return () => listeners.delete(id);
  }

  /**
   * Handles a notification from the channel. The notification counts as a grant only if it has the current sequence of
   * the claim and comes from the epoch in which the claim joined the queue. No notification counts as a grant while an
   * attempt is waiting for its reply, because that reply may bring a different sequence. A notification that does not
   * count as a grant is passed on without a status, so the core queries the server. With `minReplicas`, that applies to
   * all notifications, because only a write on the connection of this process can be confirmed.
   */
  onNotification(held?: HeldStatus, epoch?: string): void {
    const { sequence, lastWaitingReply } = this;
    // The epoch is known, and so is checked, only if the current sequence comes from a `waiting` reply.
    const passesEpochCheck = sequence !== lastWaitingReply.sequence || epoch === lastWaitingReply.epoch;
    const isGrant =
      this.sequenceAttemptNumber === this.lastRequestNumber && passesEpochCheck && held?.sequence === BigInt(sequence);
    this.wasNotifiedOfGrant ||= held !== undefined;
    this.notify?.(isGrant && this.bucket.minReplicas === 0 ? held : undefined);
  }

  private sendWithdrawal(): Promise<WithdrawResult> {
    this.lastRequestNumber += 1;
    return this.bucket.call('withdraw', this.queueKey, `${this.sequence} ${this.encodedClaim}`, (reply) =>
      Array.isArray(reply) ? 'evicted' : reply === 1,
    );
  }

  private sendAttempt(enqueue: boolean, isResend = false): Promise<ClaimStatus> {
    const { bucket, queueKey, request, lastWaitingReply } = this;
    const claim = this.encodedClaim + (request.process ?? '');
    const attemptNumber = (this.lastRequestNumber += 1);
    const after = attemptNumber === 1 ? request.after : undefined;
    const parseReply = (reply: unknown): ClaimStatus | Promise<ClaimStatus> => {
      if (typeof reply === 'number') {
        // The claim was granted while it was waiting, but no notification arrived. The subscriber connection may be
        // dead.
        if (reply === this.lastWaitingReply.sequence && !this.wasNotifiedOfGrant) bucket.channel.checkConnection();
        this.recordSequence(attemptNumber, reply);
        return { held: true, sequence: BigInt(reply), leaseMs: request.leaseMs };
      }
      const refusal = reply as Exclude<AttemptReply, number>;
      return !isResend && after === undefined && this.prepareResend(attemptNumber, refusal)
        ? this.sendAttempt(enqueue, true)
        : this.handleRefusal(attemptNumber, refusal);
    };
    const { reservationSequence } = request;
    if (after !== undefined) {
      const payload = `${after.id} ${Buffer.byteLength(claim)} ${claim}${bucket.getQueueKey(after.key)}`;
      return bucket.call('tryAfter', queueKey, payload, parseReply, isDecision);
    }
    if (reservationSequence !== undefined)
      return bucket.call('run', queueKey, `${reservationSequence} ${claim}`, parseReply, isDecision);
    // Later attempts use other verbs, because by then the claim may have been evicted or have an outdated sequence.
    if (attemptNumber === 1) return bucket.call(enqueue ? 'join' : 'try', queueKey, claim, parseReply, isDecision);
    const payload = `${lastWaitingReply.sequence}@${lastWaitingReply.epoch} ${claim}`;
    return bucket.call(enqueue ? 'rejoin' : 'retry', queueKey, payload, parseReply, isDecision);
  }

  /**
   * Returns whether the attempt should be sent again at once. If the reply is `outdated`, also gives up the sequence of
   * the claim.
   */
  private prepareResend(attemptNumber: number, [outcome, sequence]: Exclude<AttemptReply, number>): boolean {
    // Do not resend if a later attempt has superseded this one, or if the claim has been withdrawn since.
    if (attemptNumber !== this.lastRequestNumber) return false;
    if (outcome === 'outdated') this.lastWaitingReply = { sequence, epoch: '' };
    // A `late` reply can be a false alarm, caused by the server's clock being set forward or by a blocked event loop.
    // The reply has updated the bucket's estimates of both, so a second attempt can succeed.
    return outcome === 'outdated' || outcome === 'late';
  }

  /** Returns the status for a reply that does not grant the claim, or throws if the reply reports a failure. */
  private handleRefusal(attemptNumber: number, reply: Exclude<AttemptReply, number>): ClaimStatus {
    const { key, leaseMs } = this.request;
    switch (reply[0]) {
      case 'waiting': {
        const [, sequence, ahead, holderRemainingMs, holderLeaseMs, epoch] = reply;
        if (this.recordSequence(attemptNumber, sequence)) this.lastWaitingReply = { sequence, epoch };
        const retryAfterMs = getRetryAfterMs(leaseMs, ahead, holderRemainingMs, holderLeaseMs);
        return { held: false, ahead, sequence: BigInt(sequence), retryAfterMs };
      }
      case 'refused':
        return { held: false, ahead: reply[1], retryAfterMs: leaseMs };
      case 'evicted':
        throw new LockLostError(key, 'forced');
      case 'unsubscribed':
        this.bucket.channel.reconnect();
        throw new Error('the server does not send notifications to this process');
      case 'outdated':
        throw new Error('the sequence of the claim is outdated, because another server is the primary now');
      case 'late':
        throw new Error('the request reached the server too late');
    }
  }

  /**
   * Records the sequence from a reply, unless a later attempt has already got its reply. Returns whether the sequence
   * was recorded.
   */
  private recordSequence(attemptNumber: number, sequence: number): boolean {
    if (attemptNumber < this.sequenceAttemptNumber) return false;
    this.sequenceAttemptNumber = attemptNumber;
    this.sequence = sequence;
    return true;
  }
}

function isRenewed(reply: unknown): boolean {
  return reply === 1;
}

function parseRenewal(reply: unknown): RenewResult {
  if (isRenewed(reply)) return 'renewed';
  return reply === 0 ? 'lost' : 'evicted';
}

/**
 * Returns whether the reply to an attempt says who holds the key. A refusal needs the standbys too. Otherwise, while
 * they are down, a caller would be told that the key is busy, because of a claim that cannot be granted either.
 */
function isDecision(reply: unknown): boolean {
  return typeof reply === 'number' || (Array.isArray(reply) && (reply[0] === 'waiting' || reply[0] === 'refused'));
}

/**
 * Returns the delay until the next attempt of a waiting claim, in milliseconds. The default is 1.1 times the lease
 * duration of the claim or of the holder, whichever is shorter. If the holder's lease expires sooner, the claim retries
 * at that expiry in either of these cases:
 *
 * - The claim is next in the queue. If the holder is dead, no notification will arrive.
 * - Less than 60 % of the holder's lease is left. A live holder renews after a third of its lease, so this holder may
 *   be dead.
 */
function getRetryAfterMs(leaseMs: number, ahead: number, holderRemainingMs: number, holderLeaseMs: number): number {
  const pollIntervalMs = RETRY_DELAY_LEASE_FACTOR * Math.min(leaseMs, holderLeaseMs);
  const shouldRetryAtExpiry = ahead === 1 || holderRemainingMs < 0.6 * holderLeaseMs;
  return shouldRetryAtExpiry ? Math.min(Math.max(0, holderRemainingMs) + 10, pollIntervalMs) : pollIntervalMs;
}
