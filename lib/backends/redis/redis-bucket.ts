import type { Clock } from '../../core/clock.js';
import type { RedisChannel } from './redis-channel.js';
import { classified } from './redis.errors.js';
import type { RedisPort } from './redis-transport.interface.js';

/**
 * With more calls in a command, the server would wait for this process, and this process for the server. 32 calls take
 * the server about 0.2 ms.
 */
const MAX_CALLS_PER_COMMAND = 32;
/** Callers seldom wait for a renewal. But more of them would block the server for its other clients. */
const MAX_RENEWALS_PER_COMMAND = 250;

/** The calls, and their letters; `lua/calls.ts` describes them. */
const LETTERS = {
  join: 'j',
  try: 't',
  rejoin: 'J',
  retry: 'T',
  renew: 'r',
  withdraw: 'w',
  evict: 'e',
  inspect: 'i',
  publish: 'p',
  reports: 's',
} as const;
export type CallVerb = keyof typeof LETTERS;

/** Calls that are sent as one command. */
interface Batch {
  readonly queues: string[];
  verbs: string;
  readonly calls: string[];
  /** The first reply is the time of the server. */
  readonly replies: Promise<readonly unknown[]>;
}

/** The calls of this turn, with their buckets. */
const unsent = new Map<Batch, RedisBucket>();

/** Called if the process exits in this turn. Otherwise the keys of methods that have just ended would stay locked. */
function withdrawAll(): void {
  for (const [batch, bucket] of unsent) bucket.withdraw(batch);
}

/**
 * The locks of one hash slot. A single server has one bucket, and a Cluster has 64, each of them on one of its nodes.
 *
 * All calls that the claims of this process make in one turn of the event loop are sent together, in order.
 */
export class RedisBucket {
  /** The calls of this turn. */
  private batch: Batch | undefined = undefined;
  /** The clock of the server in µs, as its latest reply told it; 0: not known. */
  private serverMicros = 0;
  /** When the request for that reply was sent. */
  private serverAskedAt = 0;

  /** `name` is `<prefix>:{<number>}:`. The braces put all keys and channels of the bucket into one hash slot. */
  constructor(
    private readonly name: string,
    readonly channel: RedisChannel,
    private readonly connection: RedisPort,
    private readonly clock: Clock,
    private readonly commandTimeoutMs: number,
  ) {}

  /** Returns the name of a queue. The locked key comes last, so two of them never get one name. */
  queueOf(key: string): string {
    return `${this.name}queue:${key}`;
  }

  /** The key of the reports of all processes. */
  get reports(): string {
    return `${this.name}reports`;
  }

  /** Returns what `read` makes of the reply, which `lua/calls.ts` describes. */
  call<T>(verb: CallVerb, queue: string, call: string, read: (reply: unknown) => T | Promise<T>): Promise<T> {
    const batch = (this.batch ??= this.begin());
    batch.queues.push(queue);
    batch.verbs += LETTERS[verb];
    const index = batch.calls.push(call);
    if (index >= (verb === 'renew' ? MAX_RENEWALS_PER_COMMAND : MAX_CALLS_PER_COMMAND)) this.batch = undefined;
    return batch.replies.then((replies) => {
      const reply = replies[index];
      // This call alone failed.
      if (Array.isArray(reply) && reply[0] === 'failed')
        throw classified(new Error(reply[1] as string), this.connection.cluster);
      return read(reply);
    });
  }

  private begin(): Batch {
    // After all microtasks of this turn, because callers that one reply resumed call again together.
    const turn = new Promise((resolve) => process.nextTick(resolve));
    const batch: Batch = {
      queues: [],
      verbs: '',
      calls: [],
      replies: turn.then(() => this.send(batch)),
    };
    if (unsent.size === 0) process.on('exit', withdrawAll);
    unsent.set(batch, this);
    return batch;
  }

  /** Sends only the withdrawals of a batch. A claim that joins now would outlive its process. */
  withdraw({ queues, verbs, calls }: Batch): void {
    const chosen = calls.flatMap((_, index) => (verbs[index] === LETTERS.withdraw ? index : []));
    if (chosen.length === 0) return;
    const letters = LETTERS.withdraw.repeat(chosen.length);
    const keys = chosen.map((index) => queues[index]!);
    void this.connection.run(keys, [0, letters, ...chosen.map((index) => calls[index]!)]);
  }

  private async send(batch: Batch): Promise<readonly unknown[]> {
    unsent.delete(batch);
    if (unsent.size === 0) process.off('exit', withdrawAll);
    if (this.batch === batch) this.batch = undefined;
    const sentAt = this.clock.now();
    const keys = /[jt]/i.test(batch.verbs) ? [...batch.queues, `${this.name}last`] : batch.queues;
    // The latest time, by the server's clock, at which this command may take effect. The server read its clock after it
    // was asked. So since then, its clock has advanced by at most as much as this one.
    const laterBy = (sentAt - this.serverAskedAt + this.commandTimeoutMs) * 1_000;
    const notAfter = this.serverMicros === 0 ? 0 : Math.ceil(this.serverMicros + laterBy);
    const replies = await this.connection.run(keys, [notAfter, batch.verbs, ...batch.calls]);
    const [micros] = replies as [number];
    if (micros > 0) {
      this.serverMicros = micros;
      this.serverAskedAt = sentAt;
    }
    return replies as readonly unknown[];
  }
}
