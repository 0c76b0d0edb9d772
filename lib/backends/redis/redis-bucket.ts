import type { Clock } from '../../core/clock.js';
import type { RedisChannel } from './redis-channel.js';
import { classifyError } from './redis.errors.js';
import type { RedisTransport } from './redis-transport.interface.js';

/**
 * Adding a call other than a renewal closes the batch if the batch then has at least this many calls. With larger
 * batches, the server and this process would take turns being idle instead of working in parallel. The server needs
 * about 0.2 ms for 32 calls.
 */
const MAX_CALLS_PER_COMMAND = 32;
/**
 * Adding a renewal closes the batch only if the batch then has this many calls. This limit is larger than
 * `MAX_CALLS_PER_COMMAND`, because callers rarely wait for renewals. An even larger batch would block the server for
 * its other clients.
 */
const MAX_BATCH_SIZE_AFTER_RENEWAL = 250;

/** The letter that encodes each verb in a command. `calls.lua.ts` documents the verbs. */
const VERB_CODES = {
  join: 'j',
  try: 't',
  rejoin: 'J',
  retry: 'T',
  renew: 'r',
  withdraw: 'w',
  evict: 'e',
  inspect: 'i',
  writeReport: 'p',
  readReports: 's',
} as const;
/** An operation of the Lua script. */
export type CallVerb = keyof typeof VERB_CODES;

/** Calls that are sent as one command. The i-th call consists of `keys[i]`, `verbs[i]` and `payloads[i]`. */
interface Batch {
  readonly keys: string[];
  verbs: string;
  readonly payloads: string[];
  /** The server time, followed by the reply to each call. */
  readonly replies: Promise<readonly unknown[]>;
}

/** The batches that have not been sent yet, each with its bucket. */
const unsentBatches = new Map<Batch, RedisBucket>();

/**
 * Sends the pending withdrawals if the process exits before their batches are sent. Otherwise the key of a locked
 * method that has just returned would stay locked until the lease expires.
 */
function sendWithdrawalsOnExit(): void {
  for (const [batch, bucket] of unsentBatches) bucket.sendWithdrawals(batch);
}

/**
 * The locks of one hash slot. A standalone server has one bucket. A Cluster has 64, which are spread over its nodes.
 *
 * A bucket batches calls: the calls that this process makes in one turn of the event loop are sent together, in order.
 */
export class RedisBucket {
  /** The batch to which new calls are added. */
  private openBatch: Batch | undefined = undefined;
  /** The server time in µs from the latest reply that contained it, or 0 before the first such reply. */
  private serverTimeMicros = 0;
  /** The local monotonic time at which the request for `serverTimeMicros` was sent, in milliseconds. */
  private serverTimeRequestedAt = 0;
  /** How long the latest command took by the clock, in milliseconds. */
  private lastRoundTripMs = 0;

  /**
   * @param keyPrefix `<prefix>:{<index>}:`. The hash tag puts all keys and channels of the bucket into one hash slot.
   */
  constructor(
    readonly keyPrefix: string,
    readonly channel: RedisChannel,
    private readonly transport: RedisTransport,
    private readonly clock: Clock,
    private readonly commandTimeoutMs: number,
  ) {}

  /** Returns the Redis key of the queue for a lock key. The lock key comes last, so different keys never collide. */
  getQueueKey(key: string): string {
    return `${this.keyPrefix}queue:${key}`;
  }

  /** The Redis key of the sorted set that indexes the reports of all processes. */
  get reportIndexKey(): string {
    return `${this.keyPrefix}reports`;
  }

  /**
   * Adds a call to the open batch, and resolves with its parsed reply. `calls.lua.ts` documents the payloads and the
   * replies.
   */
  call<T>(verb: CallVerb, key: string, payload: string, parseReply: (reply: unknown) => T | Promise<T>): Promise<T> {
    const batch = (this.openBatch ??= this.createBatch());
    batch.keys.push(key);
    batch.verbs += VERB_CODES[verb];
    const batchSize = batch.payloads.push(payload);
    const maxBatchSize = verb === 'renew' ? MAX_BATCH_SIZE_AFTER_RENEWAL : MAX_CALLS_PER_COMMAND;
    if (batchSize >= maxBatchSize) this.openBatch = undefined;
    // The replies to the calls start at index 1, because the first reply is the server's time.
    const replyIndex = batchSize;
    return batch.replies.then((replies) => {
      const reply = replies[replyIndex];
      // This call failed in the script. The other calls of the batch are not affected.
      if (Array.isArray(reply) && reply[0] === 'failed')
        throw classifyError(new Error(reply[1] as string), this.transport.isCluster);
      return parseReply(reply);
    });
  }

  private createBatch(): Batch {
    // Send the batch after the pending microtasks, so that all callers that were resumed by the same reply share one
    // batch.
    const nextTick = new Promise((resolve) => process.nextTick(resolve));
    const batch: Batch = {
      keys: [],
      verbs: '',
      payloads: [],
      replies: nextTick.then(() => this.send(batch)),
    };
    if (unsentBatches.size === 0) process.on('exit', sendWithdrawalsOnExit);
    unsentBatches.set(batch, this);
    return batch;
  }

  /**
   * Sends the withdrawals of a batch when the process exits. The other calls are skipped, because an attempt to acquire
   * a lock would leave a claim behind.
   */
  sendWithdrawals({ keys, verbs, payloads }: Batch): void {
    const indexes = payloads.flatMap((_, index) => (verbs[index] === VERB_CODES.withdraw ? index : []));
    if (indexes.length === 0) return;
    const withdrawalVerbs = VERB_CODES.withdraw.repeat(indexes.length);
    const withdrawalKeys = indexes.map((index) => keys[index]!);
    void this.transport.runScript(withdrawalKeys, [0, withdrawalVerbs, ...indexes.map((index) => payloads[index]!)]);
  }

  private async send(batch: Batch): Promise<readonly unknown[]> {
    unsentBatches.delete(batch);
    if (unsentBatches.size === 0) process.off('exit', sendWithdrawalsOnExit);
    if (this.openBatch === batch) this.openBatch = undefined;
    const sentAt = this.clock.now();
    const keys = /[jt]/i.test(batch.verbs) ? [...batch.keys, `${this.keyPrefix}last`] : batch.keys;
    // `notAfter` is the server time after which the script rejects the attempts of this batch, because the command has
    // timed out in this process. The value is an upper bound: the server read its clock after `serverTimeRequestedAt`,
    // so the server's clock has advanced since then by no more than the local clock.
    // The timeout stops while the event loop is blocked, and while earlier replies arrive over a slow link. The latest
    // round trip shows how long that takes at present. Without it, every attempt of a busy process could be late.
    const allowedMs = this.commandTimeoutMs + this.lastRoundTripMs;
    const offsetMicros = (sentAt - this.serverTimeRequestedAt + allowedMs) * 1_000;
    const notAfter = this.serverTimeMicros === 0 ? 0 : Math.ceil(this.serverTimeMicros + offsetMicros);
    const replies = await this.transport.runScript(keys, [notAfter, batch.verbs, ...batch.payloads]);
    this.lastRoundTripMs = this.clock.now() - sentAt;
    const [serverTimeMicros] = replies as [number];
    if (serverTimeMicros > 0) {
      this.serverTimeMicros = serverTimeMicros;
      this.serverTimeRequestedAt = sentAt;
    }
    return replies as readonly unknown[];
  }
}
