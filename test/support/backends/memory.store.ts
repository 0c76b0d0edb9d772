import type { CasStore, CasWrite, Version, VersionedValue, WriteResult } from '../../../lib/entries/backend.js';

/** A `CasStore` in the memory of one process, for tests of `CasBackend`. */
export class MemoryStore implements CasStore {
  readonly name = 'memory-store';
  private readonly values = new Map<string, VersionedValue & { readonly writtenAt: number }>();
  private readonly watchers = new Map<string, Set<() => void>>();
  private lastVersion: Version = BigInt(Date.now()) * 1_000n;

  /** @param now Returns the current time in milliseconds, for tests with a fake clock. Default: `performance.now`. */
  constructor(private readonly now: () => number = () => performance.now()) {}

  async read(key: string): Promise<VersionedValue | null> {
    const current = this.values.get(key);
    if (current === undefined) return null;
    const { version, value, writtenAt } = current;
    return { version, value, ageMs: this.now() - writtenAt, writtenAt };
  }

  async write({ key, next, expected, notify }: CasWrite): Promise<WriteResult> {
    if ((this.values.get(key)?.version ?? null) !== expected) return { ok: false, current: await this.read(key) };
    const version = (this.lastVersion += 1n);
    if (next === null) this.values.delete(key);
    else this.values.set(key, { version, value: next, writtenAt: this.now() });
    if (notify) for (const onChange of this.watchers.get(key) ?? []) queueMicrotask(onChange);
    return { ok: true, version };
  }

  watch(key: string, onChange: () => void): () => void {
    const watchers = this.watchers.get(key) ?? new Set();
    this.watchers.set(key, watchers.add(onChange));
    return () => {
      watchers.delete(onChange);
      if (watchers.size === 0 && this.watchers.get(key) === watchers) this.watchers.delete(key);
    };
  }

  async *list(prefix: string): AsyncIterable<string> {
    for (const key of [...this.values.keys()]) if (key.startsWith(prefix)) yield key;
  }
}
