/**
 * A sweep stops after it has found this many unexpired keys. A call adds at most one key, so expired ones cannot pile
 * up.
 */
const LIVE_KEYS_PER_SWEEP = 2;
/** The most keys that one sweep checks, so that it does not block the event loop. */
const MAX_KEYS_PER_SWEEP = 1_000;

/**
 * The keys of reservations or records in a MemoryBackend. Sweeps check them in rotation, because they have no timer,
 * and may never be used again.
 *
 * @internal
 */
export class ExpiringKeys {
  private readonly keys = new Set<string>();
  /** The keys that the sweeps have not checked yet in their current round. */
  private uncheckedKeys = this.keys.values();

  /** @param prune Removes the entry of a key if it has expired, and then calls `delete`. */
  constructor(private readonly prune: (key: string) => void) {}

  add(key: string): void {
    this.keys.add(key);
  }

  delete(key: string): void {
    this.keys.delete(key);
  }

  /** Checks the next few keys, and continues for as long as they have expired. */
  sweep(): void {
    let liveCount = 0;
    for (let checks = 0; checks < MAX_KEYS_PER_SWEEP; checks++) {
      const { done, value: key } = this.uncheckedKeys.next();
      if (done) {
        this.uncheckedKeys = this.keys.values();
        if (this.keys.size === 0) return;
        continue;
      }
      this.prune(key);
      if (this.keys.has(key) && ++liveCount === LIVE_KEYS_PER_SWEEP) return;
    }
  }
}
