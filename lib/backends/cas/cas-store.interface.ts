/**
 * What `CasBackend` needs of a store: compare-and-swap for each key. The backend does the rest, the same for every
 * store: queues, leases, who holds a key, and which claims have expired.
 *
 * What a store must guarantee:
 * - `read` and `write` are linearizable for each key. No read comes from a replica that may lag behind.
 * - A call settles in bounded time. A rejection with a LockError is final, and one with a NotSentError had no effect.
 *   Any other rejection means "not known": the write may have taken effect, or may still within 250 ms.
 * - Keys are 1 to 1024 bytes of well-formed UTF-8 with any characters, and two different keys are different in the
 *   store.
 */
export interface CasStore {
  /** Name in messages, events and metrics, such as `'postgres'`. */
  readonly name: string;

  /** Returns the value of a key, or null if it has none. */
  read(key: string): Promise<VersionedValue | null>;

  /**
   * Sets the value of a key to `next`, or deletes it if `next` is null; but only if the present value has the version
   * `expected`, or if there is no value and `expected` is null. In a conflict it changes nothing and returns the
   * present value.
   *
   * `notify` is false for the many writes that concern no other process, such as heartbeats and free locks. A store
   * with `watch` need not report them. Default: true.
   *
   * Once the key was not written for `deadAfterMs`, the processes of all its claims have crashed. So a store that cannot
   * tell the age of a value may delete the value then. Default: the value stays.
   */
  write(
    key: string,
    next: Uint8Array | null,
    expected: Version | null,
    notify?: boolean,
    deadAfterMs?: number,
  ): Promise<WriteResult>;

  /**
   * Calls `changed` when the value of the key may have changed, until the returned function is called. Such a call
   * saves time, and safety never depends on it: it may come late, twice, without a reason or not at all. Waiting claims
   * count the calls, so a store that makes one for several changes serves them later. A store without `watch` is polled.
   */
  watch?(key: string, changed: () => void): () => void;

  /**
   * Returns the keys that have a value and begin with `prefix`. Without it, the lock dashboard shows no keys, and the
   * processes write no reports for it.
   */
  list?(prefix: string): AsyncIterable<string>;

  /** Closes what the store opened. */
  close?(): Promise<void>;
}

/** Begins the keys of the reports that processes write for the lock dashboard. All other keys have queues. */
export const REPORT_PREFIX = '\0report:';

/**
 * Rises with every write of a key, also after its deletion and after a restart, and stays below 2^53. Fencing tokens
 * are made of it.
 */
export type Version = bigint;

export interface VersionedValue {
  readonly version: Version;
  readonly value: Uint8Array;
  /**
   * How long ago this version was written, in milliseconds, by one clock for all processes, such as that of the server.
   * It may be less, and must not be more than the time since `write` was called. It frees the lock of a crashed process
   * after two leases, also for processes that ask once. Without it, a process has to wait for a whole lease itself.
   */
  readonly ageMs?: number | undefined;
}

/** `version` is that of the written value. After a deletion it is not used. */
export type WriteResult =
  { readonly ok: true; readonly version: Version } | { readonly ok: false; readonly current: VersionedValue | null };
