import type { QueueEntry } from '../../core/contract/lock-backend.interface.js';
import { LockBackendError } from '../../errors/lock-backend.error.js';
import type { Version, VersionedValue } from './cas-store.interface.js';

/** One claim or reservation in the stored queue of a key. */
export interface ClaimEntry {
  readonly id: string;
  readonly maxHolders: number;
  readonly leaseMs: number;
  /** Set if the entry is a reservation. Its `leaseMs` is then the time to live. */
  readonly reservation: QueueEntry['reservation'];
  /** When the claim joined the queue, in milliseconds since 1970 by the wall clock of its process. */
  readonly since: number;
  /** The version of the write that added the claim to the queue, or that renumbered it. */
  readonly sequence: Version;
  /** Whether the claim must get a new sequence when it is granted, because a run has overtaken it. */
  readonly needsRenumbering: boolean;
  /** The index of the claim among the claims that were added by the same write. */
  readonly ordinal: number;
  /** The version of the write that last restarted the claim's lease. */
  readonly heartbeat: Version;
  /**
   * A lower bound on the heartbeat's age at the time when this queue was read, in milliseconds. Every write stores the
   * updated age, because the store itself only reports the age of the last write.
   */
  readonly heartbeatAgeMs: number;
  /**
   * When a reservation was last created or extended, or a later time, by the clock of `VersionedValue.writtenAt`. Each
   * write loses its own duration from `heartbeatAgeMs`, but not from this time. It is undefined for a claim, and until
   * the reservation has been read from a store that reports `writtenAt`.
   */
  readonly heartbeatAt: number | undefined;
  /** A human-readable description of the claim's process. */
  readonly process: string | undefined;
  /**
   * Whether the claim was evicted. An evicted claim neither holds the key nor waits for it. The entry stays until the
   * claim's process has seen the eviction or the lease has expired. Otherwise that process would add the claim to the
   * queue again.
   */
  readonly evicted: boolean;
  /** The `CasStore.watcherId` of an exclusive claim, which needs a notification only when it comes first. */
  readonly watcherId: string | undefined;
}

/** Stands for the version of the write that is being prepared, which is only known from the store's response. */
export const PENDING_VERSION: Version = BigInt(Number.MAX_SAFE_INTEGER);

/**
 * The stored form of `PENDING_VERSION`. JSON escapes tabs, so no string contains a placeholder. No real version is
 * longer, so replacing it never makes the queue grow beyond a store's size limit.
 */
export const VERSION_PLACEHOLDER = '\t<write version>';
/** Stands for the `writtenAt` of the stored value. */
export const TIME_PLACEHOLDER = '\t<time>';
/** Precedes the `watcherId` of a line. */
export const WATCHER_PREFIX = '\t"';

/** Returns the entry for a claim or a reservation that the next write adds to the queue. */
export function createEntry(
  fields: Pick<ClaimEntry, 'id' | 'maxHolders' | 'leaseMs' | 'since' | 'ordinal' | 'process'>,
  { reservation, watcherId }: Partial<Pick<ClaimEntry, 'reservation' | 'watcherId'>>,
): ClaimEntry {
  const { id, maxHolders, leaseMs, since, ordinal, process: description } = fields;
  return {
    id,
    maxHolders,
    leaseMs,
    reservation,
    since,
    sequence: PENDING_VERSION,
    needsRenumbering: false,
    ordinal,
    heartbeat: PENDING_VERSION,
    heartbeatAgeMs: 0,
    heartbeatAt: undefined,
    process: description,
    evicted: false,
    watcherId,
  };
}

const STATES = { queued: 0, needsRenumbering: 1, evicted: 2 } as const;

/**
 * The stored form of a `ClaimEntry`. A queue has one line for each entry, so that a store can edit it (see `CasEdit`).
 * - `maxHolders` is 0 for Infinity.
 * - `heartbeatAgeMs` is padded to a fixed length, so that a heartbeat never makes the queue longer.
 * - `storedAt` is when the line was written, by the store's clock. Null stands for `TIME_PLACEHOLDER`.
 * - `process` is 0 if the claim has no description of its process.
 * - `heartbeatAt` is padded like `heartbeatAgeMs`, and is blank if it is not known.
 */
type EncodedEntry = [
  id: string,
  sequence: number,
  heartbeat: number,
  state: (typeof STATES)[keyof typeof STATES],
  storedAt: number | null,
  maxHolders: number,
  leaseMs: number,
  since: number,
  ordinal: number,
  heartbeatAgeMs: string,
  process: string | 0,
  reservation?: [owner: string, revision: number, expiresAt: number, heartbeatAt: string] | 0,
  watcherId?: string,
];

/**
 * Encodes a queue for the store. Returns null for an empty queue.
 *
 * @param getHeartbeatAgeMs Returns the current age of an entry's heartbeat.
 */
export function encodeQueue(
  entries: readonly ClaimEntry[],
  getHeartbeatAgeMs: (entry: ClaimEntry) => number,
): Uint8Array | null {
  if (entries.length === 0) return null;
  return Buffer.from(entries.map((entry) => encodeEntry(entry, getHeartbeatAgeMs(entry))).join(''));
}

/** Returns the line of an entry. */
export function encodeEntry(entry: ClaimEntry, heartbeatAgeMs: number): string {
  const { maxHolders, leaseMs, since, ordinal, process: description = 0, reservation } = entry;
  const paddedAge = String(Math.min(Math.floor(heartbeatAgeMs), MAX_HEARTBEAT_AGE_MS)).padStart(HEARTBEAT_AGE_DIGITS);
  const fields: unknown[] = [maxHolders === Infinity ? 0 : maxHolders, leaseMs, since, ordinal, paddedAge, description];
  if (reservation !== undefined) {
    const paddedTime = String(entry.heartbeatAt ?? '').padStart(HEARTBEAT_TIME_DIGITS);
    fields.push([reservation.owner, reservation.revision, reservation.expiresAt, paddedTime]);
  }
  // The notification for a queue with an evicted claim goes to all, because that claim may be in the first line.
  const watcher = entry.watcherId === undefined || entry.evicted ? '' : `,0,${WATCHER_PREFIX}${entry.watcherId}"`;
  return `${getEntryPrefix(entry)}${TIME_PLACEHOLDER},${JSON.stringify(fields).slice(1, -1)}${watcher}]`;
}

/** Returns how every line of the claim begins. */
export function getClaimPrefix(id: string): string {
  return `\n[${JSON.stringify(id)},`;
}

/** Returns how the line of an entry begins until the claim is renewed, renumbered or evicted. */
export function getEntryPrefix({ id, sequence, heartbeat, evicted, needsRenumbering }: ClaimEntry): string {
  const state = evicted ? STATES.evicted : needsRenumbering ? STATES.needsRenumbering : STATES.queued;
  return `${getClaimPrefix(id)}${encodeVersion(sequence)},${encodeVersion(heartbeat)},${state},`;
}

function encodeVersion(version: Version): string {
  return version === PENDING_VERSION ? VERSION_PLACEHOLDER : String(version);
}

/** How many bytes of a queue are enough for `decodeFirstClaim`. */
export const HEAD_LENGTH = 128;

/** The claim at the front of a queue, which always holds the key. */
export type FirstClaim = Pick<ClaimEntry, 'id' | 'sequence' | 'needsRenumbering'>;

/** Returns the first claim of a queue that begins with `head`, or undefined if the head does not tell. */
export function decodeFirstClaim(head: Uint8Array): FirstClaim | undefined {
  const [, id, sequence, state] = /^\n\["([^"\\]+)",(\d+),[^,]+,([01]),/.exec(Buffer.from(head).toString()) ?? [];
  if (id === undefined || sequence === undefined) return undefined;
  return { id, sequence: BigInt(sequence), needsRenumbering: Number(state) === STATES.needsRenumbering };
}

/** The number of characters to which `heartbeatAgeMs` is padded. It is enough for the longest reservation. */
const HEARTBEAT_AGE_DIGITS = 11;
const MAX_HEARTBEAT_AGE_MS = 10 ** HEARTBEAT_AGE_DIGITS - 1;
/** The number of characters to which `heartbeatAt` is padded. It is enough for milliseconds since 1970. */
const HEARTBEAT_TIME_DIGITS = 13;
/** By how much the difference of two values of `writtenAt` may be too high, because a store may round them. */
const WRITTEN_AT_PRECISION_MS = 1;

/** Returns the entry with each `PENDING_VERSION` replaced by the version of the write that stored the entry. */
export function resolvePendingVersions(entry: ClaimEntry, version: Version): ClaimEntry {
  const { sequence, heartbeat } = entry;
  if (sequence !== PENDING_VERSION && heartbeat !== PENDING_VERSION) return entry;
  return {
    ...entry,
    sequence: sequence === PENDING_VERSION ? version : sequence,
    heartbeat: heartbeat === PENDING_VERSION ? version : heartbeat,
  };
}

/**
 * Decodes a stored queue.
 *
 * @throws LockBackendError if the value is not a queue.
 */
export function decodeQueue(key: string, stored: VersionedValue): readonly ClaimEntry[] {
  try {
    const text = Buffer.from(stored.value).toString();
    if (!text.startsWith('\n')) throw new Error('the value does not begin with a line feed');
    const json = text
      .replaceAll(VERSION_PLACEHOLDER, String(stored.version))
      .replaceAll(TIME_PLACEHOLDER, 'null')
      .replaceAll('\n', ',');
    return (JSON.parse(`[${json.slice(1)}]`) as EncodedEntry[]).map((encoded) => decodeEntry(encoded, stored));
  } catch (error) {
    throw new LockBackendError(
      key,
      'the store has another value under this key, and no locks. Use another prefix.',
      error,
    );
  }
}

function decodeEntry(encoded: EncodedEntry, stored: VersionedValue): ClaimEntry {
  const [
    id,
    sequence,
    heartbeat,
    state,
    storedAt,
    maxHolders,
    leaseMs,
    since,
    ordinal,
    storedAge,
    description,
    reservation,
    watcherId,
  ] = encoded;
  const line = getLineTimes(stored, storedAt);
  const { ageAtWriteMs, heartbeatAt } = reservation
    ? measureReservation(line, Number(storedAge), reservation[3])
    : { ageAtWriteMs: Number(storedAge), heartbeatAt: undefined };
  return {
    id,
    maxHolders: maxHolders || Infinity,
    leaseMs,
    reservation: reservation
      ? { owner: reservation[0], revision: reservation[1], expiresAt: reservation[2] }
      : undefined,
    since,
    sequence: BigInt(sequence),
    needsRenumbering: state === STATES.needsRenumbering,
    ordinal,
    heartbeat: BigInt(heartbeat),
    // `ageMs` is negative if the store's clock was set back after the write.
    heartbeatAgeMs: ageAtWriteMs + (line.ageMs !== undefined && line.ageMs > 0 ? line.ageMs : 0),
    heartbeatAt,
    process: description === 0 ? undefined : description,
    evicted: state === STATES.evicted,
    watcherId,
  };
}

type WriteTimes = Pick<VersionedValue, 'ageMs' | 'writtenAt' | 'isTimerRunning'>;

/** Returns the times of the write that stored a line. Later edits of other lines do not make the line younger. */
function getLineTimes(stored: WriteTimes, storedAt: number | null): WriteTimes {
  const { ageMs, writtenAt } = stored;
  if (storedAt === null || ageMs === undefined || writtenAt === undefined) return stored;
  return { ageMs: ageMs + writtenAt - storedAt, writtenAt: storedAt };
}

/**
 * Returns the minimum age of a reservation when its line was written, and its `heartbeatAt`. Both the stored age and
 * the stored time give a lower bound on the age. The time gives the higher one, unless the store's clock was set back.
 */
function measureReservation(
  { ageMs, writtenAt, isTimerRunning }: WriteTimes,
  storedAgeMs: number,
  storedTime: string,
): { readonly ageAtWriteMs: number; readonly heartbeatAt: number | undefined } {
  if (isTimerRunning === false) return { ageAtWriteMs: Infinity, heartbeatAt: undefined };
  if (ageMs === undefined || writtenAt === undefined) return { ageAtWriteMs: storedAgeMs, heartbeatAt: undefined };
  const heartbeatAt = Math.min(
    storedTime.trim() === '' ? Infinity : Number(storedTime),
    Math.ceil(writtenAt - storedAgeMs),
  );
  return { ageAtWriteMs: Math.max(storedAgeMs, writtenAt - heartbeatAt - WRITTEN_AT_PRECISION_MS), heartbeatAt };
}
