import { assertKnownOptions } from '../../core/utils/validate-options.js';
import type { ClockDriftOptions } from '../cas/cas.backend.js';
import type { CasStore, Version, VersionedValue, WriteResult } from '../cas/cas-store.interface.js';
import { Buckets, type Item, type Snapshot } from './buckets.js';

/** The options of a `SharedMemoryBackend`, the same in all threads. */
export interface SharedMemoryBackendOptions extends ClockDriftOptions {
  /** The result of `SharedMemoryBackend.allocate()`. Pass it to each worker thread with `workerData` or `postMessage`. */
  readonly buffer: SharedArrayBuffer;
}

/** A wait for a change cannot be cancelled. After the watch has ended, it goes on for this time at most. */
const MAX_WAIT_MS = 1_000;

/** The compare-and-swap store of `SharedMemoryBackend`. */
export class SharedMemoryStore implements CasStore {
  readonly name = 'shared-memory';
  private readonly buckets: Buckets;

  /** @throws LockConfigError if the buffer was not created by `allocate`. */
  constructor(options: SharedMemoryBackendOptions) {
    assertKnownOptions(options, { buffer: true, driftRatio: true });
    this.buckets = new Buckets(options.buffer);
  }

  async read(key: string): Promise<VersionedValue | null> {
    const bytes = Buffer.from(key);
    return versioned(itemOf(this.buckets.read(this.buckets.headOf(bytes)), bytes));
  }

  async write(key: string, next: Uint8Array | null, expected: Version | null): Promise<WriteResult> {
    const bytes = Buffer.from(key);
    const index = this.buckets.headOf(bytes);
    for (;;) {
      const snapshot = this.buckets.read(index);
      const current = itemOf(snapshot, bytes);
      if ((current?.version ?? null) !== expected) return { ok: false, current: versioned(current) };
      const version = this.buckets.versionAfter(snapshot.head);
      const others = snapshot.content.filter((item) => item !== current);
      const writtenAt = process.hrtime.bigint();
      const content =
        next === null ? others : [...others, { key: bytes, version, writtenAt, value: Buffer.from(next) }];
      // Another thread was faster. It may have written another key of the bucket, so this write may still succeed.
      if (!this.buckets.swap(index, snapshot, content)) continue;
      Atomics.notify(this.buckets.words, index);
      return { ok: true, version };
    }
  }

  watch(key: string, changed: () => void): () => void {
    const { buckets } = this;
    const index = buckets.headOf(Buffer.from(key));
    const watch = { isOver: false };
    const callAfterChanges = async (): Promise<void> => {
      for (let head = Atomics.load(buckets.words, index); !watch.isOver;) {
        await Atomics.waitAsync(buckets.words, index, head, MAX_WAIT_MS).value;
        const before = head;
        head = Atomics.load(buckets.words, index);
        // Waiting claims count the changes, and several may have come before this thread was awake.
        const changes = Number(buckets.versionAfter(head) - buckets.versionAfter(before));
        for (let calls = 0; calls < changes && !watch.isOver; calls += 1) changed();
      }
    };
    void callAfterChanges();
    return () => void (watch.isOver = true);
  }

  async *list(prefix: string): AsyncIterable<string> {
    for (const { key } of this.buckets.readAll()) if (key.toString().startsWith(prefix)) yield key.toString();
  }
}

function itemOf({ content }: Snapshot, key: Buffer): Item | undefined {
  return content.find((item) => item.key.equals(key));
}

function versioned(item: Item | undefined): VersionedValue | null {
  if (item === undefined) return null;
  const { version, value, writtenAt } = item;
  return { version, value, ageMs: Number(process.hrtime.bigint() - writtenAt) / 1e6 };
}
