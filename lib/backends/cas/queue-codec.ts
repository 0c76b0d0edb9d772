import { LockBackendError } from '../../errors/lock-backend.error.js';
import type { Version, VersionedValue } from './cas-store.interface.js';

/** One claim in the queue of a key, as the store has it. */
export interface Entry {
  readonly id: string;
  readonly maxHolders: number;
  readonly leaseMs: number;
  readonly hasExactLease: boolean;
  /** When it joined, in milliseconds since 1970 by the clock of its process. For people. */
  readonly since: number;
  /** The version of the queue with which it joined. */
  readonly sequence: Version;
  /** Tells apart the claims that joined with one write, in order. */
  readonly ordinal: number;
  /** The version of the queue with which its process last restarted its lease. */
  readonly heartbeat: Version;
  /**
   * For how long its process had been silent when this queue was read, at least, in milliseconds. Each process that
   * writes the queue passes it on, because the store tells only the age of the last write.
   */
  readonly silentMs: number;
  /** Description of its process, for people. */
  readonly owner: string | undefined;
  /**
   * Whether it was evicted. Then it is no longer in the queue. The entry stays until its process has seen it or its
   * lease has ended, otherwise the process would join again.
   */
  readonly evicted: boolean;
}

/**
 * In an entry that is not written yet: the version of that write. It has as many digits as any version, so a queue that
 * fits into a store does not outgrow it when another process writes it.
 */
export const THIS_WRITE: Version = BigInt(Number.MAX_SAFE_INTEGER);

/**
 * An exact lease is negative. `silentMs` has a fixed length, so that a heartbeat does not make the queue longer. `extra` is the owner, or 0 if there is
 * none, or 1 for an evicted claim, whose owner is of no use.
 */
type Row = [
  id: string,
  maxHolders: number,
  leaseMs: number,
  since: number,
  sequence: number,
  ordinal: number,
  heartbeat: number,
  silentMs: string,
  extra: string | 0 | 1,
];

/** Returns the queue as the store keeps it; null for an empty one. `silentMs` returns the present value for an entry. */
export function encodeQueue(entries: readonly Entry[], silentMs: (entry: Entry) => number): Uint8Array | null {
  if (entries.length === 0) return null;
  const rows = entries.map((entry): Row => {
    const { id, maxHolders, leaseMs, since, sequence, ordinal, heartbeat } = entry;
    const { owner = 0, evicted } = entry;
    const limit = maxHolders === Infinity ? 0 : maxHolders;
    const silence = String(Math.min(Math.floor(silentMs(entry)), LONGEST_SILENCE_MS)).padStart(SILENCE_DIGITS);
    const lease = entry.hasExactLease ? -leaseMs : leaseMs;
    return [id, limit, lease, since, Number(sequence), ordinal, Number(heartbeat), silence, evicted ? 1 : owner];
  });
  return Buffer.from(JSON.stringify(rows));
}

/** Enough for twice the longest lease. */
const SILENCE_DIGITS = 10;
const LONGEST_SILENCE_MS = 10 ** SILENCE_DIGITS - 1;

/** Returns the entry with the version of the write that it was in. */
export function asWritten(entry: Entry, version: Version): Entry {
  const { sequence, heartbeat } = entry;
  if (sequence !== THIS_WRITE && heartbeat !== THIS_WRITE) return entry;
  return {
    ...entry,
    sequence: sequence === THIS_WRITE ? version : sequence,
    heartbeat: heartbeat === THIS_WRITE ? version : heartbeat,
  };
}

/** @throws LockBackendError if the value is no queue. */
export function decodeQueue(key: string, { version, value, ageMs = 0 }: VersionedValue): readonly Entry[] {
  try {
    const rows = JSON.parse(Buffer.from(value).toString()) as Row[];
    return rows.map(([id, maxHolders, leaseMs, since, sequence, ordinal, heartbeat, silentMs, extra]) => {
      const entry = {
        id,
        maxHolders: maxHolders || Infinity,
        leaseMs: Math.abs(leaseMs),
        hasExactLease: leaseMs < 0,
        since,
        sequence: BigInt(sequence),
        ordinal,
        heartbeat: BigInt(heartbeat),
        // The age is negative if the clock of the store was set back since.
        silentMs: Number(silentMs) + (ageMs > 0 ? ageMs : 0),
        owner: typeof extra === 'string' ? extra : undefined,
        evicted: extra === 1,
      };
      return asWritten(entry, version);
    });
  } catch (error) {
    throw new LockBackendError(
      key,
      'the store has another value under this key, and no locks. Use another prefix.',
      error,
    );
  }
}
