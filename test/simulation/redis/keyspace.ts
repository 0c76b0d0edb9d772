import { Table, toText } from './lua-runtime.js';

type Value = string | SortedSet;

interface StoredValue {
  value: Value;
  /** Milliseconds by the clock of the server. */
  expiresAt: number;
}

/** A sorted set: members by score, and by name if their scores are equal. */
class SortedSet extends Map<string, number> {
  sorted(): [string, number][] {
    return [...this].toSorted(([a, x], [b, y]) => x - y || (a < b ? -1 : 1));
  }
}

/** The data of a Redis server, and the commands that the scripts use. */
export class Keyspace {
  private keys = new Map<string, StoredValue>();

  constructor(private readonly clock: () => number) {}

  /** Returns the names of all keys that have not expired. */
  names(): string[] {
    return [...this.keys.keys()].filter((key) => this.getEntry(key) !== undefined);
  }

  /** Returns a copy of the data, as an up-to-date replica has it. */
  copy(): ReadonlyMap<string, StoredValue> {
    return cloneKeys(this.keys);
  }

  restore(copy: ReadonlyMap<string, StoredValue>): void {
    this.keys = cloneKeys(copy);
  }

  /** Returns the sequence of a claim whose lease has not expired. It reads the data without the help of any script. */
  findLiveSequence(queue: string, claim: string): bigint | undefined {
    const value = this.getEntry(queue)?.value ?? '';
    if (isText(value)) return value.includes(`:${claim} `) ? BigInt(value.split(' ')[0]!) : undefined;
    for (const [member, score] of value) {
      const expiresAt = -(value.get(`~${member}`) ?? 0);
      if (member.includes(`:${claim} `) && expiresAt > this.clock()) return BigInt(Math.floor(score));
    }
    return undefined;
  }

  readonly commands: Readonly<Record<string, (...args: string[]) => unknown>> = {
    GET: (key) => this.value(key!, isText) ?? false,
    MGET: (...keys) => {
      const values = keys.map((key) => this.getEntry(key)?.value);
      return Table.of(values.map((value) => value !== undefined && isText(value) && value));
    },
    SET: (key, value, ...options) => {
      const [option] = options;
      if (!/^((NX )?PX \d+)?$/.test(options.join(' '))) throw new Error('ERR syntax error');
      if (option === 'NX' && this.getEntry(key!) !== undefined) return false;
      const ttlMs = options.includes('PX') ? Number(options.at(-1)) : Infinity;
      this.keys.set(key!, { value: value!, expiresAt: this.clock() + ttlMs });
      return 'OK';
    },
    GETSET: (key, value) => {
      const before = this.value(key!, isText) ?? false;
      this.keys.set(key!, { value: value!, expiresAt: Infinity });
      return before;
    },
    RENAME: (from, to) => {
      const stored = this.getEntry(from!);
      if (stored === undefined) throw new Error('ERR no such key');
      this.keys.delete(from!);
      this.keys.set(to!, stored);
      return 'OK';
    },
    DEL: (...keys) => keys.filter((key) => this.getEntry(key) !== undefined && this.keys.delete(key)).length,
    PEXPIRE: (key, ms) => {
      const stored = this.getEntry(key!);
      if (stored === undefined) return 0;
      stored.expiresAt = this.clock() + Number(ms);
      return 1;
    },
    PTTL: (key) => {
      const stored = this.getEntry(key!);
      if (stored === undefined) return -2;
      return stored.expiresAt === Infinity ? -1 : Math.ceil(stored.expiresAt - this.clock());
    },
    ZADD: (key, ...entries) => {
      const set = this.getOrCreate(key!, isSet, () => new SortedSet());
      const before = set.size;
      for (let index = 0; index < entries.length; index += 2) set.set(entries[index + 1]!, Number(entries[index]));
      return set.size - before;
    },
    ZREM: (key, ...members) => this.remove(key!, members),
    ZCARD: (key) => this.value(key!, isSet)?.size ?? 0,
    ZSCORE: (key, member) => {
      const score = this.value(key!, isSet)?.get(member!);
      return score === undefined ? false : String(score);
    },
    ZRANK: (key, member) => {
      const rank = (this.value(key!, isSet)?.sorted() ?? []).findIndex(([name]) => name === member);
      return rank < 0 ? false : rank;
    },
    ZRANGE: (key, from, to, ...options) => this.range(key!, from!, to!, options),
    ZRANGEBYSCORE: (key, from, to, limit, offset, count) => {
      if (limit !== 'LIMIT') throw new Error('ERR syntax error');
      const all = this.value(key!, isSet)?.sorted() ?? [];
      const found = all.filter(([, score]) => score >= Number(from) && score <= Number(to));
      return Table.of(found.slice(Number(offset), Number(offset) + Number(count)).map(([name]) => name));
    },
  };

  private range(key: string, from: string, to: string, options: readonly string[]): Table {
    const all = this.value(key, isSet)?.sorted() ?? [];
    const end = Number(to) < 0 ? all.length + Number(to) : Number(to);
    const found = all.slice(Number(from), end + 1);
    if (options[0] === 'WITHSCORES') return Table.of(found.flatMap(([name, score]) => [name, String(score)]));
    if (options.length > 0) throw new Error('ERR syntax error');
    return Table.of(found.map(([name]) => name));
  }

  private remove(key: string, names: readonly string[]): number {
    const value = this.value(key, isSet);
    if (value === undefined) return 0;
    const removed = names.filter((name) => value.delete(name)).length;
    // Redis deletes a set that becomes empty.
    if (value.size === 0) this.keys.delete(key);
    return removed;
  }

  private getOrCreate<T extends Value>(key: string, is: (value: Value) => value is T, empty: () => T): T {
    const stored = this.value(key, is);
    if (stored !== undefined) return stored;
    const value = empty();
    this.keys.set(key, { value, expiresAt: Infinity });
    return value;
  }

  private value<T extends Value>(key: string, is: (value: Value) => value is T): T | undefined {
    const stored = this.getEntry(key);
    if (stored === undefined) return undefined;
    if (!is(stored.value)) throw new Error('WRONGTYPE Operation against a key holding the wrong kind of value');
    return stored.value;
  }

  private getEntry(key: string): StoredValue | undefined {
    const stored = this.keys.get(key);
    if (stored === undefined || stored.expiresAt > this.clock()) return stored;
    this.keys.delete(key);
    return undefined;
  }
}

const isText = (value: Value): value is string => typeof value === 'string';
const isSet = (value: Value): value is SortedSet => value instanceof SortedSet;

function cloneKeys(keys: ReadonlyMap<string, StoredValue>): Map<string, StoredValue> {
  return new Map([...keys].map(([key, { value, expiresAt }]) => [key, { value: cloneValue(value), expiresAt }]));
}

function cloneValue(value: Value): Value {
  return typeof value === 'string' ? value : new SortedSet(value);
}

/** Converts the arguments of `redis.call` to strings. */
export function toArguments(values: readonly unknown[]): string[] {
  return values.map(toText);
}
