import type {
  RecordContent,
  RecordStore,
  RecordWriteResult,
  StoredRecord,
} from '../../core/contract/record-store.interface.js';
import type { Clock } from '../../utils/clock.js';
import {
  type CasStore,
  RECORD_KEY_PREFIX,
  type Version,
  type VersionedValue,
  type WriteResult,
} from './cas-store.interface.js';
import type { RequestScheduler } from './request-scheduler.js';

/** For how many records a process remembers when it first saw their current version. */
const MAX_OBSERVED_RECORDS = 10_000;

interface CasRecordsDependencies {
  readonly clock: Clock;
  /** Returns the current store and its scheduler. They change when the backend is reopened. */
  getContext(): { readonly store: CasStore; readonly scheduler: RequestScheduler };
  /** Called before a record is stored. */
  onStore(): void;
}

/**
 * The records of a CasBackend. Each record is one value of the store, in the format `<ttlMs> <value>`.
 *
 * A store does not have to expire values. So a process that finds an expired record deletes it before it reports the
 * record as missing. The deletion is conditional, so all processes agree on whether a concurrent write came in time.
 *
 * @internal
 */
export class CasRecords implements RecordStore {
  /** When this process first saw the current version of each record. The least recently changed record is first. */
  private readonly observations = new Map<string, { readonly version: Version; readonly seenAt: number }>();

  constructor(private readonly dependencies: CasRecordsDependencies) {}

  async read(name: string): Promise<StoredRecord | undefined> {
    return this.prune(name, await this.dependencies.getContext().scheduler.read(RECORD_KEY_PREFIX + name, 'normal'));
  }

  async write(
    name: string,
    next: RecordContent | undefined,
    expectedVersion: string | undefined,
  ): Promise<RecordWriteResult> {
    if (next !== undefined) this.dependencies.onStore();
    const result = await this.send(name, next, expectedVersion === undefined ? null : BigInt(expectedVersion));
    if (result.ok) {
      if (next === undefined) this.observations.delete(name);
      else this.observe(name, result.version);
      return { ok: true, version: next === undefined ? undefined : String(result.version) };
    }
    const current = await this.prune(name, result.current);
    const wasBlockedByExpiredRecord = expectedVersion === undefined && result.current !== null && current === undefined;
    return wasBlockedByExpiredRecord ? this.write(name, next, undefined) : { ok: false, current };
  }

  /** A listing decides nothing, so it also works if the store is read-only and keeps its expired records. */
  async *list(prefix: string): AsyncIterable<StoredRecord> {
    const { scheduler, store } = this.dependencies.getContext();
    let canDelete = true;
    // Read sequentially, so that lock requests do not have to wait for a connection.
    for await (const key of store.list?.(RECORD_KEY_PREFIX + prefix) ?? []) {
      const name = key.slice(RECORD_KEY_PREFIX.length);
      const stored = await scheduler.read(key, 'normal');
      let record = stored === null ? undefined : this.decode(name, stored);
      try {
        if (record === undefined && canDelete) record = await this.prune(name, stored);
      } catch {
        canDelete = false;
      }
      if (record !== undefined) yield record;
    }
  }

  /** Converts a value of the store to a record, or deletes the value if it has expired. */
  private async prune(name: string, stored: VersionedValue | null): Promise<StoredRecord | undefined> {
    if (stored === null) {
      this.observations.delete(name);
      return undefined;
    }
    const record = this.decode(name, stored);
    if (record !== undefined) return record;
    const result = await this.send(name, undefined, stored.version);
    return this.prune(name, result.ok ? null : result.current);
  }

  /** Converts a value of the store to a record. Returns undefined if it has expired. */
  private decode(name: string, stored: VersionedValue): StoredRecord | undefined {
    const text = Buffer.from(stored.value).toString();
    const separator = text.indexOf(' ');
    const ageMs = Math.max(stored.ageMs ?? 0, this.observe(name, stored.version));
    if (ageMs >= Number(text.slice(0, separator))) return undefined;
    const record = { name, value: text.slice(separator + 1), version: String(stored.version), ageMs };
    return stored.ageMs === undefined ? { ...record, isAgeUnknown: true } : record;
  }

  /** Returns the time since this process first saw the version. It is the age in a store that reports no ages. */
  private observe(name: string, version: Version): number {
    const { observations } = this;
    const now = this.dependencies.clock.now();
    const known = observations.get(name);
    if (known?.version === version) return now - known.seenAt;
    observations.delete(name);
    observations.set(name, { version, seenAt: now });
    if (observations.size > MAX_OBSERVED_RECORDS) {
      const [oldestName = name] = observations.keys();
      observations.delete(oldestName);
    }
    return 0;
  }

  private send(name: string, content: RecordContent | undefined, expected: Version | null): Promise<WriteResult> {
    const next = content === undefined ? null : Buffer.from(`${content.ttlMs} ${content.value}`);
    const write = { key: RECORD_KEY_PREFIX + name, next, expected, notify: false, claimLifetimeMs: content?.ttlMs };
    return this.dependencies.getContext().scheduler.write(write, 'normal');
  }
}
