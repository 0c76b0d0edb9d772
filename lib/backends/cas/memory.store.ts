import type { CasStore, Version, VersionedValue, WriteResult } from './cas-store.interface.js';

/**
 * A store in the memory of one process, for tests of `CasBackend`, and as the shortest example of a store. An
 * application that needs locks within one process uses `MemoryBackend`.
 */
export class MemoryStore implements CasStore {
  readonly name = 'memory-store';
  private readonly values = new Map<string, VersionedValue & { readonly writtenAt: number }>();
  private readonly watchers = new Map<string, Set<() => void>>();
  private lastVersion: Version = BigInt(Date.now()) * 1_000n;

  /** `now` returns the time in milliseconds, for tests with a clock of their own. Default: the time of the machine. */
  constructor(private readonly now: () => number = () => performance.now()) {}

  async read(key: string): Promise<VersionedValue | null> {
    const present = this.values.get(key);
    if (present === undefined) return null;
    const { version, value, writtenAt } = present;
    return { version, value, ageMs: this.now() - writtenAt };
  }

  async write(key: string, next: Uint8Array | null, expected: Version | null, notify = true): Promise<WriteResult> {
    if ((this.values.get(key)?.version ?? null) !== expected) return { ok: false, current: await this.read(key) };
    const version = (this.lastVersion += 1n);
    if (next === null) this.values.delete(key);
    else this.values.set(key, { version, value: next, writtenAt: this.now() });
    if (notify) for (const changed of this.watchers.get(key) ?? []) queueMicrotask(changed);
    return { ok: true, version };
  }

  watch(key: string, changed: () => void): () => void {
    const watchers = this.watchers.get(key) ?? new Set();
    this.watchers.set(key, watchers.add(changed));
    return () => {
      watchers.delete(changed);
      if (watchers.size === 0 && this.watchers.get(key) === watchers) this.watchers.delete(key);
    };
  }

  async *list(prefix: string): AsyncIterable<string> {
    for (const key of [...this.values.keys()]) if (key.startsWith(prefix)) yield key;
  }
}
