import { type Access, monotonicMs } from './messages.js';

/** A write that a counter has accepted. */
export interface Write extends Pick<Access, 'hold' | 'key' | 'value'> {
  readonly at: number;
}

/**
 * Counters that locks guard. Each refuses a read or a write whose token is smaller than the largest one that it has
 * seen.
 */
export class FencedCounters<Visitor> {
  /** All accepted writes, in order. */
  readonly writes: Write[] = [];
  refused = 0;
  private readonly values = new Map<string, number>();
  private readonly largest = new Map<string, bigint>();
  private readonly visits = new Map<string, Visitor>();

  constructor(private readonly fenced: boolean) {}

  /** Those who have read a counter and not written it yet. */
  get visitors(): ReadonlySet<Visitor> {
    return new Set(this.visits.values());
  }

  /** Returns the value of the counter, or null if it refuses the access. */
  admit({ kind, key, hold, token, value }: Access, visitor: Visitor): number | null {
    const largest = this.largest.get(key) ?? 0n;
    if (this.fenced && BigInt(token) < largest) {
      this.refused += 1;
      return null;
    }
    this.largest.set(key, BigInt(token));
    if (kind === 'read') {
      this.visits.set(key, visitor);
      return this.values.get(key) ?? 0;
    }
    this.visits.delete(key);
    this.values.set(key, value);
    this.writes.push({ at: monotonicMs(), key, hold, value });
    return value;
  }
}
