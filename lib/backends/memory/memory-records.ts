import type {
  RecordContent,
  RecordStore,
  RecordWriteResult,
  StoredRecord,
} from '../../core/contract/record-store.interface.js';
import type { Clock } from '../../utils/clock.js';
import { ExpiringKeys } from './expiring-keys.js';

interface Entry extends RecordContent {
  readonly version: string;
  readonly writtenAt: number;
}

/**
 * The records of a MemoryBackend.
 *
 * @internal
 */
export class MemoryRecords implements RecordStore {
  private readonly entries = new Map<string, Entry>();
  private readonly names = new ExpiringKeys((name) => this.prune(name));
  private lastVersion = 0;

  constructor(private readonly clock: Clock) {}

  async read(name: string): Promise<StoredRecord | undefined> {
    return this.prune(name);
  }

  async write(
    name: string,
    next: RecordContent | undefined,
    expectedVersion: string | undefined,
  ): Promise<RecordWriteResult> {
    this.names.sweep();
    const current = this.prune(name);
    if (current?.version !== expectedVersion) return { ok: false, current };
    if (next === undefined) {
      this.entries.delete(name);
      this.names.delete(name);
      return { ok: true, version: undefined };
    }
    const version = String(++this.lastVersion);
    this.entries.set(name, { value: next.value, ttlMs: next.ttlMs, version, writtenAt: this.clock.now() });
    this.names.add(name);
    return { ok: true, version };
  }

  async *list(prefix: string): AsyncIterable<StoredRecord> {
    for (const name of [...this.entries.keys()]) {
      const record = name.startsWith(prefix) ? this.prune(name) : undefined;
      if (record !== undefined) yield record;
    }
  }

  /** Returns the record, or deletes it if it has expired. */
  private prune(name: string): StoredRecord | undefined {
    const entry = this.entries.get(name);
    if (entry === undefined) return undefined;
    const ageMs = this.clock.now() - entry.writtenAt;
    if (ageMs < entry.ttlMs) return { name, value: entry.value, version: entry.version, ageMs };
    this.entries.delete(name);
    this.names.delete(name);
    return undefined;
  }
}
