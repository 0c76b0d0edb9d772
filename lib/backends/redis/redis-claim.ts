import type {
  BackendClaim,
  ClaimRequest,
  ClaimStatus,
  HeldStatus,
  RenewResult,
} from '../../core/lock-backend.interface.js';
import { LockLostError } from '../../errors/lock-lost.error.js';
import type { RedisBucket } from './redis-bucket.js';

/** A waiting claim asks about once in a lease. `lua/calls.ts` keeps it in the queue for half a lease longer. */
const LEASES_PER_RETRY = 1.1;

type Notify = (status?: ClaimStatus) => void;

/** What `lua/calls.ts` returns for an attempt. */
type Reply =
  | number
  | ['waiting', sequence: number, ahead: number, frontLeftMs: number, frontLeaseMs: number, epoch: string]
  | ['refused', ahead: number]
  | ['late' | 'outdated' | 'evicted' | 'unsubscribed'];

/** One claim on Redis. */
export class RedisClaim implements BackendClaim {
  private readonly queue: string;
  /** The claim as `lua/queue.ts` names it, without its owner, which only a call that may join has to send. */
  private readonly name: string;
  /** Settles when the first attempt may be sent. Later calls wait for it, too, so that they are sent in order. */
  private ready: Promise<void> | undefined = undefined;
  /** Number of the latest attempt or withdrawal, and of the latest attempt that was answered. */
  private sent = 0;
  private answered = 0;
  /** Its sequence by that answer. An answer that came too late for the core still tells it. */
  private sequence = 0;
  /**
   * The sequence and the epoch with which it was last told to wait. The epoch is empty once the claim gave up that
   * sequence.
   */
  private waitedWith = { sequence: 0, epoch: '' };
  private notify: Notify | undefined = undefined;

  /** `process` names the process in its claims and its channels. */
  constructor(
    private readonly bucket: RedisBucket,
    private readonly request: ClaimRequest,
    process: string,
  ) {
    const { key, id, maxHolders, leaseMs, hasExactLease } = request;
    this.queue = bucket.queueOf(key);
    // `join` and no template string, which would keep the string of each of its steps in memory.
    this.name = [
      maxHolders === Infinity ? 0 : maxHolders,
      Math.ceil(leaseMs),
      hasExactLease ? '' : process,
      `${id} `,
    ].join(':');
  }

  attempt({ enqueue }: { readonly enqueue: boolean }): Promise<ClaimStatus> {
    const { channel } = this.bucket;
    const subscribing = channel.isSubscribed ? undefined : channel.subscribe();
    if (enqueue) this.ready = subscribing;
    // A claim that does not wait needs no notifications yet, except that of an eviction.
    else subscribing?.catch(() => undefined);
    if (this.ready === undefined) return this.ask(enqueue);
    return (enqueue ? this.ready : this.ready.catch(() => undefined)).then(() => this.ask(enqueue));
  }

  renew(leaseMs: number): Promise<RenewResult> {
    const call = `${Math.ceil(leaseMs)} ${this.sequence} ${this.name}`;
    return this.bucket.call('renew', this.queue, call, (reply) => {
      if (reply === 1) return 'renewed';
      return reply === 0 ? 'lost' : 'evicted';
    });
  }

  withdraw(): Promise<boolean> {
    return this.ready === undefined ? this.leave() : this.ready.catch(() => undefined).then(() => this.leave());
  }

  watch(notify: Notify): () => void {
    const { id } = this.request;
    const { listeners } = this.bucket.channel;
    this.notify = notify;
    listeners.set(id, this);
    return () => void listeners.delete(id);
  }

  /**
   * A notification arrived. It grants the claim only if it names the present sequence, and comes from the epoch in
   * which the claim waits. While an attempt is not answered, no notification does, because the answer may bring another
   * sequence. After a notification that grants nothing, the claim asks.
   */
  notified(held?: HeldStatus, epoch?: string): void {
    const { sequence, waitedWith } = this;
    const isOfEpoch = sequence !== waitedWith.sequence || epoch === waitedWith.epoch;
    const isGrant = this.answered === this.sent && isOfEpoch && held?.sequence === BigInt(sequence);
    this.notify?.(isGrant ? held : undefined);
  }

  private leave(): Promise<boolean> {
    this.sent += 1;
    return this.bucket.call('withdraw', this.queue, `${this.sequence} ${this.name}`, (reply) => reply === 1);
  }

  private ask(enqueue: boolean, isRepetition = false): Promise<ClaimStatus> {
    const { bucket, queue, request, waitedWith } = this;
    const claim = this.name + (request.owner ?? '');
    const attempt = (this.sent += 1);
    const read = (reply: unknown): ClaimStatus | Promise<ClaimStatus> => {
      if (typeof reply === 'number') {
        // It waited with this sequence, so a notification should have told it before it asked.
        if (reply === this.waitedWith.sequence) bucket.channel.check();
        this.learn(attempt, reply);
        return { held: true, sequence: BigInt(reply), leaseMs: request.leaseMs };
      }
      const answer = reply as Exclude<Reply, number>;
      return !isRepetition && this.isToRepeat(attempt, answer)
        ? this.ask(enqueue, true)
        : this.notHeld(attempt, answer);
    };
    // Only a claim that has asked before may have been evicted, or have a sequence to give up.
    if (attempt === 1) return bucket.call(enqueue ? 'join' : 'try', queue, claim, read);
    const call = `${waitedWith.sequence}@${waitedWith.epoch} ${claim}`;
    return bucket.call(enqueue ? 'rejoin' : 'retry', queue, call, read);
  }

  private isToRepeat(attempt: number, [outcome]: Exclude<Reply, number>): boolean {
    // After a later attempt, that one decides. After a withdrawal, the claim must not come back.
    if (attempt !== this.sent) return false;
    if (outcome === 'outdated') this.waitedWith = { sequence: this.waitedWith.sequence, epoch: '' };
    // The attempt was late, or the server's clock was set forward, which is known now.
    return outcome === 'outdated' || outcome === 'late';
  }

  private notHeld(attempt: number, reply: Exclude<Reply, number>): ClaimStatus {
    const { key, leaseMs } = this.request;
    switch (reply[0]) {
      case 'waiting': {
        const [, sequence, ahead, frontLeftMs, frontLeaseMs, epoch] = reply;
        if (this.learn(attempt, sequence)) this.waitedWith = { sequence, epoch };
        const retryAfterMs = retryAfter(leaseMs, ahead, frontLeftMs, frontLeaseMs);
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

  /** Keeps the sequence unless a later attempt was answered before. */
  private learn(attempt: number, sequence: number): boolean {
    if (attempt < this.answered) return false;
    this.answered = attempt;
    this.sequence = sequence;
    return true;
  }
}

/**
 * Returns after how many milliseconds to ask again. The next claim in the queue asks when the lease of the holder ends,
 * in case the holder is dead. A live holder renews after a third of its lease, so it always has more than 0.6 of it
 * left. If it has less, it may be dead, and all claims ask at that time. Otherwise, once in a lease is enough for them.
 */
function retryAfter(leaseMs: number, ahead: number, frontLeftMs: number, frontLeaseMs: number): number {
  const oncePerLease = LEASES_PER_RETRY * Math.min(leaseMs, frontLeaseMs);
  const mayBeNext = ahead === 1 || frontLeftMs < 0.6 * frontLeaseMs;
  return mayBeNext ? Math.min(Math.max(0, frontLeftMs) + 10, oncePerLease) : oncePerLease;
}
