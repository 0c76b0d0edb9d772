/**
 * The size limit of a record's value, in bytes of UTF-8.
 *
 * @internal
 */
export const MAX_RECORD_BYTES = 16_000;

/**
 * Stores records: small values that expire, and that are written only if their version is unchanged. Jobs keep their
 * history in records, and processes their reports for the dashboard.
 *
 * Records have their own names. A record and a lock with the same name are unrelated, and `LockBackend.list` and
 * `LockBackend.inspect` never show a record. A record does not depend on the process or the connection that wrote it.
 * Every call settles in bounded time.
 *
 * @experimental A minor version may change this API.
 */
export interface RecordStore {
  /** Returns the record, or undefined if it is missing or has expired. `read` and `write` are linearizable. */
  read(name: string): Promise<StoredRecord | undefined>;

  /**
   * Stores or deletes the record if it has the expected version. Otherwise changes nothing, and returns the current
   * record. After a rejection, the write may have taken effect, or may still do so.
   *
   * @param next The new content, or undefined to delete the record.
   * @param expectedVersion The version that the record must have, or undefined if it must be missing or have expired.
   */
  write(name: string, next: RecordContent | undefined, expectedVersion: string | undefined): Promise<RecordWriteResult>;

  /**
   * Yields each record whose name starts with `prefix` once, in any order. A record that is created or deleted during
   * the iteration may be missing.
   *
   * @param prefix The start of the names. It contains at least the whole `<group>/`.
   * @param options With `includeOtherNamespaces`, the store may also yield the records of other namespaces, such as
   * other key prefixes on the same server, if they are cheap to find.
   */
  list(prefix: string, options?: { readonly includeOtherNamespaces?: boolean }): AsyncIterable<StoredRecord>;
}

/**
 * What `RecordStore.write` stores.
 *
 * @experimental A minor version may change this API.
 */
export interface RecordContent {
  /** 0 to 16,000 bytes of well-formed UTF-8. */
  readonly value: string;
  /**
   * The time to live in milliseconds: an integer from 1 ms to 400 days. The record lasts at least this long. A process
   * that keeps reading the record sees it for at most twice as long, plus 5 seconds.
   */
  readonly ttlMs: number;
}

/**
 * A record, as a `RecordStore` returns it.
 *
 * @experimental A minor version may change this API.
 */
export interface StoredRecord {
  /** `<group>/<rest>`: lowercase letters, a slash, and any well-formed text. The name has at most 1,000 bytes. */
  readonly name: string;
  readonly value: string;
  /** An opaque text that changes with each write. An earlier version never returns, even after a deletion. */
  readonly version: string;
  /** The time since the last write, in milliseconds. It may be too low, but is never too high. */
  readonly ageMs: number;
  /** Set if the store cannot tell the age. `ageMs` is then the time since this process first saw the version. */
  readonly isAgeUnknown?: true;
  /**
   * The namespace of the record, such as a key prefix. It is set only if it differs from the reader's namespace, in
   * which case the locks of the writer and of the reader do not exclude each other.
   */
  readonly namespace?: string;
}

/**
 * The result of `RecordStore.write`: the new version, which is undefined after a deletion, or the current record after
 * a conflict.
 *
 * @experimental A minor version may change this API.
 */
export type RecordWriteResult =
  | { readonly ok: true; readonly version: string | undefined }
  | { readonly ok: false; readonly current: StoredRecord | undefined };
