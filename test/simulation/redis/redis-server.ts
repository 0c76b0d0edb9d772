import { toArguments, Keyspace } from './keyspace.js';
import { compileLua, type Script } from './lua.js';
import { Table } from './lua-runtime.js';

/** Receives the messages of one connection. */
export type Subscriber = (channel: string, message: string) => void;

/** A renewal that the server has run, and whether its claim had an unexpired lease before and after the script. */
export interface Renewal {
  readonly queue: string;
  readonly claim: string;
  readonly wasAlive: boolean;
  readonly isAlive: boolean;
}

const WRITE_COMMANDS = ['SET', 'GETSET', 'RENAME', 'DEL', 'PEXPIRE', 'ZADD', 'ZREM'];

const compiled = new Map<string, Script>();

/** A Redis server: its data, its clock, its script cache and its subscriptions. */
export class RedisServer {
  /** How many primaries there were before this one. */
  generation = 0;
  /** The replication offset, which counts the commands that write. */
  offset = 0;
  private epochs = 0;
  private readonly keyspace = new Keyspace(() => Math.floor(this.clock()));
  private readonly channels = new Map<string, Set<Subscriber>>();
  private isCached = false;
  private replica: ReturnType<Keyspace['copy']>;

  constructor(
    /** Milliseconds since 1970. */
    private readonly clock: () => number,
    private readonly script: string,
    /** Called when a script throws, because it has a mistake or uses a command that is not simulated. */
    private readonly onScriptError: (error: unknown) => void = () => undefined,
    private readonly onRenewal: (renewal: Renewal) => void = () => undefined,
  ) {
    this.replica = this.keyspace.copy();
  }

  /** Runs the script as `EVALSHA` does. */
  runCached(keys: readonly string[], args: readonly (string | number)[]): unknown {
    if (!this.isCached) throw new Error('NOSCRIPT No matching script. Please use EVAL.');
    return this.run(keys, args);
  }

  /** Runs the script as `EVAL` does, and keeps it in the cache. */
  run(keys: readonly string[], args: readonly (string | number)[]): unknown {
    this.isCached = true;
    const redis = new Table([['call', (...values: unknown[]) => [this.call(toArguments(values))]]]);
    const script = getCompiledScript(this.script);
    const isAlive = (queue: string, claim: string): boolean =>
      this.keyspace.findLiveSequence(queue, claim) !== undefined;
    const renewals = parseRenewals(keys, args).map((each) => ({ ...each, wasAlive: isAlive(each.queue, each.claim) }));
    try {
      const reply = toReply(script({ KEYS: Table.of(keys), ARGV: Table.of(args.map(String)), redis }));
      for (const each of renewals) this.onRenewal({ ...each, isAlive: isAlive(each.queue, each.claim) });
      return reply;
    } catch (error) {
      this.onScriptError(error);
      throw error;
    }
  }

  /** Runs the call that `forceRelease` sends. Returns the sequence of the claim, or undefined if it was gone. */
  evict(queue: string, claim: string): bigint | undefined {
    const sequence = this.keyspace.findLiveSequence(queue, claim);
    if (sequence !== undefined) this.run([queue], [0, 'e', claim]);
    return sequence;
  }

  subscribe(channel: string, subscriber: Subscriber): void {
    if (!this.channels.has(channel)) this.channels.set(channel, new Set());
    this.channels.get(channel)!.add(subscriber);
  }

  /** Ends the subscriptions of a connection that was closed. */
  drop(subscriber: Subscriber): void {
    for (const subscribers of this.channels.values()) subscribers.delete(subscriber);
  }

  /** Returns the names of all keys that have not expired. */
  keys(): string[] {
    return this.keyspace.names();
  }

  flushScripts(): void {
    this.isCached = false;
  }

  /** Copies all data to the replica. */
  replicate(): void {
    this.sendToReplica()();
  }

  /** Returns a function that gives the replica the data of this moment. */
  sendToReplica(): () => void {
    const copy = this.keyspace.copy();
    return () => void (this.replica = copy);
  }

  /**
   * Begins a new epoch and changes nothing else. A real server does so when it gets its first replica, and an hour
   * after it lost the last one.
   */
  beginEpoch(): void {
    this.epochs += 1;
  }

  /** Makes the replica the primary, with the data that it has. No client is connected to it yet. */
  failOver(): void {
    this.keyspace.restore(this.replica);
    this.generation += 1;
    this.beginEpoch();
    this.channels.clear();
    this.isCached = false;
  }

  /**
   * Restarts the server without its data. The replica keeps its copy, because it may take over before it notices the
   * restart.
   */
  restartEmpty(): void {
    this.keyspace.restore(new Keyspace(() => 0).copy());
    this.generation += 1;
    this.beginEpoch();
    this.channels.clear();
    this.isCached = false;
  }

  private call([name, ...args]: readonly string[]): unknown {
    const command = this.keyspace.commands[name!];
    if (WRITE_COMMANDS.includes(name!)) this.offset += 1;
    if (command !== undefined) return command(...args);
    const [channel, message] = args;
    if (name === 'INFO') return `role:master\r\nmaster_replid:${this.epochs.toString(16).padStart(40, '0')}\r\n`;
    if (name === 'TIME') return this.time();
    if (name === 'PUBLISH') return this.publish(channel!, message!);
    if (name === 'PUBSUB' && channel === 'CHANNELS') return Table.of([]);
    if (name === 'PUBSUB') return Table.of([message, this.channels.get(message!)?.size ?? 0]);
    throw new Error(`ERR Unknown Redis command called from script: ${name}`);
  }

  private publish(channel: string, message: string): number {
    const subscribers = [...(this.channels.get(channel) ?? [])];
    for (const subscriber of subscribers) subscriber(channel, message);
    return subscribers.length;
  }

  /** Returns the seconds, and the microseconds of the present second. */
  private time(): Table {
    const micros = Math.floor(this.clock() * 1_000);
    return Table.of([String(Math.floor(micros / 1e6)), String(micros % 1e6)]);
  }
}

/** Returns the renewals in a batch of calls, whose format `calls.lua.ts` documents. */
function parseRenewals(
  keys: readonly string[],
  [, verbs, ...payloads]: readonly (string | number)[],
): Pick<Renewal, 'queue' | 'claim'>[] {
  return payloads.flatMap((payload, index) =>
    String(verbs)[index] === 'r' ? [{ queue: keys[index]!, claim: String(payload).split(':').at(-1)!.trim() }] : [],
  );
}

function getCompiledScript(text: string): Script {
  if (!compiled.has(text)) compiled.set(text, compileLua(text));
  return compiled.get(text)!;
}

/** Converts the result of a script to what a client receives: whole numbers, and lists up to the first nil. */
function toReply(value: unknown): unknown {
  if (typeof value === 'number') return Math.trunc(value);
  if (value instanceof Table) return value.list().map(toReply);
  if (value === true) return 1;
  return typeof value === 'string' ? value : null;
}
