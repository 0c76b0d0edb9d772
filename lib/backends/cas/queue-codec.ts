import type { QueueEntry } from '../../core/lock-backend.interface.js';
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
  readonly owner: string | undefined;
  /**
   * Whether the claim was evicted. An evicted claim neither holds the key nor waits for it. The entry stays until the
   * claim's process has seen the eviction or the lease has expired. Otherwise that process would add the claim to the
   * queue again.
   */
  readonly evicted: boolean;
}

/**
 * A placeholder for the version of the write that is being prepared. The real version is only known from the store's
 * response. The placeholder is stored as it is, and readers replace it with the version that the store reports for the
 * queue. No real version has more digits than the placeholder, so replacing it never makes the queue grow beyond a
 * store's size limit.
 */
export const PENDING_VERSION: Version = BigInt(Number.MAX_SAFE_INTEGER);

/** Returns the entry for a claim or a reservation that the next write adds to the queue. */
export function createEntry(
  fields: Pick<ClaimEntry, 'id' | 'maxHolders' | 'leaseMs' | 'since' | 'ordinal' | 'owner'>,
  reservation?: ClaimEntry['reservation'],
): ClaimEntry {
  const { id, maxHolders, leaseMs, since, ordinal, owner } = fields;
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
    owner,
    evicted: false,
  };
}

/**
 * The stored form of a `ClaimEntry`:
 * - `maxHolders` is 0 for Infinity.
 * - `heartbeatAgeMs` is padded to a fixed length, so that a heartbeat never makes the queue longer.
 * - `ownerOrFlag` is the owner, 0 if there is no owner, or 1 if the claim was evicted. An evicted claim needs no owner.
 * - `extra` is the reservation, or 1 for `needsRenumbering`. Other entries leave it out.
 * - `heartbeatAt` is padded like `heartbeatAgeMs`, and is blank if it is not known.
 */
type EncodedEntry = [
  id: string,
  maxHolders: number,
  leaseMs: number,
  since: number,
  sequence: number,
  ordinal: number,
  heartbeat: number,
  heartbeatAgeMs: string,
  ownerOrFlag: string | 0 | 1,
  extra?: [reservedBy: string, revision: number, expiresAt: number, heartbeatAt?: string] | 1,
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
  const encodedEntries = entries.map((entry): EncodedEntry => {
    const { id, maxHolders, leaseMs, since, sequence, ordinal, heartbeat } = entry;
    const { owner = 0, evicted, reservation } = entry;
    const limit = maxHolders === Infinity ? 0 : maxHolders;
    const ageMs = Math.min(Math.floor(getHeartbeatAgeMs(entry)), MAX_HEARTBEAT_AGE_MS);
    const paddedAge = String(ageMs).padStart(HEARTBEAT_AGE_DIGITS);
    const encoded: EncodedEntry = [
      id,
      limit,
      leaseMs,
      since,
      Number(sequence),
      ordinal,
      Number(heartbeat),
      paddedAge,
      evicted ? 1 : owner,
    ];
    if (reservation !== undefined) {
      const paddedTime = String(entry.heartbeatAt ?? '').padStart(HEARTBEAT_TIME_DIGITS);
      encoded[9] = [reservation.reservedBy, reservation.revision, reservation.expiresAt, paddedTime];
    } else if (entry.needsRenumbering) {
      encoded[9] = 1;
    }
    return encoded;
  });
  return Buffer.from(JSON.stringify(encodedEntries));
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
  const { version, value, ageMs = 0 } = stored;
  // `ageMs` is negative if the store's clock was set back after the write.
  const writeAgeMs = ageMs > 0 ? ageMs : 0;
  try {
    const encodedEntries = JSON.parse(Buffer.from(value).toString()) as EncodedEntry[];
    return encodedEntries.map(
      ([id, maxHolders, leaseMs, since, sequence, ordinal, heartbeat, heartbeatAgeMs, ownerOrFlag, extra]) => {
        const storedAgeMs = Number(heartbeatAgeMs);
        const { ageAtWriteMs, heartbeatAt } = Array.isArray(extra)
          ? measureReservation(stored, storedAgeMs, extra[3])
          : { ageAtWriteMs: storedAgeMs, heartbeatAt: undefined };
        const entry = {
          id,
          maxHolders: maxHolders || Infinity,
          leaseMs,
          reservation: Array.isArray(extra)
            ? { reservedBy: extra[0], revision: extra[1], expiresAt: extra[2] }
            : undefined,
          since,
          sequence: BigInt(sequence),
          needsRenumbering: extra === 1,
          ordinal,
          heartbeat: BigInt(heartbeat),
          heartbeatAgeMs: ageAtWriteMs + writeAgeMs,
          heartbeatAt,
          owner: typeof ownerOrFlag === 'string' ? ownerOrFlag : undefined,
          evicted: ownerOrFlag === 1,
        };
        return resolvePendingVersions(entry, version);
      },
    );
  } catch (error) {
    throw new LockBackendError(
      key,
      'the store has another value under this key, and no locks. Use another prefix.',
      error,
    );
  }
}

/**
 * Returns the minimum age of a reservation when its queue was written, and its `heartbeatAt`. Both the stored age and
 * the stored time give a lower bound on the age. The time gives the higher one, unless the store's clock was set back.
 */
function measureReservation(
  { ageMs, writtenAt, isTimerRunning }: VersionedValue,
  storedAgeMs: number,
  storedTime = '',
): { readonly ageAtWriteMs: number; readonly heartbeatAt: number | undefined } {
  if (isTimerRunning === false) return { ageAtWriteMs: Infinity, heartbeatAt: undefined };
  if (ageMs === undefined || writtenAt === undefined) return { ageAtWriteMs: storedAgeMs, heartbeatAt: undefined };
  const heartbeatAt = Math.min(
    storedTime.trim() === '' ? Infinity : Number(storedTime),
    Math.ceil(writtenAt - storedAgeMs),
  );
  return { ageAtWriteMs: Math.max(storedAgeMs, writtenAt - heartbeatAt - WRITTEN_AT_PRECISION_MS), heartbeatAt };
}
