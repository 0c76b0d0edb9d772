import { NotSentError } from '../../errors/not-sent.error.js';
import type { Clock } from '../../utils/clock.js';
import { TurnFlusher } from '../../utils/turn-flusher.js';
import type { RedisChannel } from './redis-channel.js';
import type { ConfirmWrite, OnSent, RedisTransport } from './redis-transport.interface.js';
import { classifyError } from './redis.errors.js';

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
  tryAfter: 'x',
  rejoin: 'J',
  retry: 'T',
  renew: 'r',
  withdraw: 'w',
  evict: 'e',
  inspect: 'i',
  reserve: 'a',
  readReservation: 'f',
  changeReservation: 'c',
  run: 'u',
  getRecord: 'g',
  putRecord: 'p',
  listRecordNames: 'n',
  listOtherRecords: 'o',
} as const;
/** An operation of the Lua script. */
export type CallVerb = keyof typeof VERB_CODES;

/** A call that waits for its reply. */
interface PendingCall {
  /** @param confirm Is set with `minReplicas`. */
  onReply(reply: unknown, confirm: ConfirmWrite | undefined): void;
  onError(error: unknown): void;
}

/**
 * Calls that are sent as one command. The i-th call consists of `keys[i]`, `verbs[i]`, `payloads[i]` and `calls[i]`.
 */
interface Batch {
  readonly keys: string[];
  verbs: string;
  readonly payloads: string[];
  readonly calls: PendingCall[];
}

/**
 * The locks of one hash slot. A standalone server has one bucket. A Cluster has 64, which are spread over its nodes.
 *
 * A bucket batches calls: the calls that this process makes in one turn of the event loop are sent together, in order.
 */
export class RedisBucket {
  /** The batch to which new calls are added. */
  private openBatch: Batch | undefined = undefined;
  private readonly flusher: TurnFlusher;
  private commandsInFlight = 0;
  private lastBatchSize = 0;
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
    readonly minReplicas: number,
  ) {
    this.flusher = new TurnFlusher(clock, () => this.flush());
  }

  /** Returns the Redis key of the queue for a lock key. The lock key comes last, so different keys never collide. */
  getQueueKey(key: string): string {
    return `${this.keyPrefix}queue:${key}`;
  }

  /** Returns the Redis key of a record for its name, or the key of the index of a group for the name of that group. */
  getRecordKey(name: string): string {
    return `${this.keyPrefix}records:${name}`;
  }

  /**
   * Adds a call to the open batch, and resolves with its parsed reply. `calls.lua.ts` documents the payloads and the
   * replies.
   *
   * @param needsConfirmation Returns whether a reply counts only when `minReplicas` standbys have confirmed it. The
   * reply is parsed at once in any case. Default: no reply does.
   */
  call<T>(
    verb: CallVerb,
    key: string,
    payload: string,
    parseReply: (reply: unknown) => T | Promise<T>,
    needsConfirmation?: (reply: unknown) => boolean,
  ): Promise<T> {
    return new Promise((resolve, reject) => {
      const onReply: PendingCall['onReply'] = (reply, confirm) => {
        const result = parseReply(reply);
        if (confirm === undefined || needsConfirmation?.(reply) !== true) resolve(result);
        else
          Promise.all([result, confirm(this.minReplicas)]).then(
            ([value]) => resolve(value),
            (error: unknown) => reject(toUnknownOutcome(error)),
          );
      };
      const batch = (this.openBatch ??= { keys: [], verbs: '', payloads: [], calls: [] });
      batch.keys.push(key);
      batch.verbs += VERB_CODES[verb];
      batch.payloads.push(payload);
      const batchSize = batch.calls.push({ onReply, onError: reject });
      const isRenewal = verb === 'renew';
      const isFull = batchSize >= (isRenewal ? MAX_BATCH_SIZE_AFTER_RENEWAL : MAX_CALLS_PER_COMMAND);
      if (isFull || (!isRenewal && batchSize === 1 && this.isTrafficSequential)) this.flush();
      else this.flusher.schedule(isRenewal);
    });
  }

  /**
   * Whether calls arrive one at a time: the last batch had one call, and no command is in flight. A call is then sent
   * at once, so that the server works while the caller's code runs on. Later calls of the turn share the next command.
   */
  private get isTrafficSequential(): boolean {
    return this.commandsInFlight === 0 && this.lastBatchSize === 1;
  }

  /** Sends the open batch, and passes each reply to its call. */
  private flush(): void {
    const batch = this.openBatch;
    if (batch === undefined) return;
    this.openBatch = undefined;
    const { calls } = batch;
    this.lastBatchSize = calls.length;
    this.commandsInFlight += 1;
    const sentAt = this.clock.now();
    const fail = (error: unknown): void => {
      this.commandsInFlight -= 1;
      calls.forEach((call) => call.onError(error));
    };
    let confirm: ConfirmWrite | undefined;
    const onSent = this.minReplicas === 0 ? undefined : (latest: ConfirmWrite) => void (confirm = latest);
    this.send(batch, sentAt, onSent).then((replies) => {
      if (!Array.isArray(replies)) return fail(new Error('the reply to the script is not a list'));
      this.commandsInFlight -= 1;
      // The first reply is the server's time.
      this.recordTimes(sentAt, replies[0]);
      calls.forEach((call, index) => this.settle(call, replies[index + 1], confirm));
    }, fail);
  }

  /** Passes a reply to its call. If this call has failed, the other calls of the batch are not affected. */
  private settle(call: PendingCall, reply: unknown, confirm: ConfirmWrite | undefined): void {
    try {
      const hasFailed = Array.isArray(reply) && reply[0] === 'failed';
      if (hasFailed) call.onError(classifyError(new Error(reply[1] as string), this.transport.isCluster));
      else call.onReply(reply, confirm);
    } catch (error) {
      call.onError(error);
    }
  }

  private send(batch: Batch, sentAt: number, onSent: OnSent | undefined): Promise<unknown> {
    const keys = /[jtxJTau]/.test(batch.verbs) ? [...batch.keys, `${this.keyPrefix}last`] : batch.keys;
    // `notAfter` is the server time after which the script rejects the attempts of this batch, because the command has
    // timed out in this process. The value is an upper bound: the server read its clock after `serverTimeRequestedAt`,
    // so the server's clock has advanced since then by no more than the local clock.
    // The timeout stops while the event loop is blocked, and while earlier replies arrive over a slow link. The latest
    // round trip shows how long that takes at present. Without it, every attempt of a busy process could be late.
    const allowedMs = this.commandTimeoutMs + this.lastRoundTripMs;
    const offsetMicros = (sentAt - this.serverTimeRequestedAt + allowedMs) * 1_000;
    const notAfter = this.serverTimeMicros === 0 ? 0 : Math.ceil(this.serverTimeMicros + offsetMicros);
    return this.transport.runScript(keys, [notAfter, batch.verbs, ...batch.payloads], onSent);
  }

  private recordTimes(sentAt: number, serverTimeMicros: number): void {
    this.lastRoundTripMs = this.clock.now() - sentAt;
    if (serverTimeMicros === 0) return;
    this.serverTimeMicros = serverTimeMicros;
    this.serverTimeRequestedAt = sentAt;
  }
}

/** The script has run, even if its WAIT could not be sent. */
function toUnknownOutcome(error: unknown): unknown {
  return error instanceof NotSentError ? new Error(error.message, { cause: error }) : error;
}
