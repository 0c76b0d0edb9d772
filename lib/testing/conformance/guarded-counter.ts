import assert from 'node:assert/strict';
import type { Trial } from './test-context.js';

/**
 * A counter that needs a lock: `add` reads it and writes it a millisecond later. If two callers add at the same time,
 * an update is lost.
 */
export class GuardedCounter {
  value = 0;
  private adding = 0;
  private mostAdding = 0;
  private additions = 0;
  private lastToken: bigint | undefined;

  constructor(private readonly trial: Trial) {}

  /** Adds 1. With a fencing token, also asserts that it is larger than the last one. */
  async add(token?: bigint): Promise<void> {
    this.additions += 1;
    this.adding += 1;
    this.mostAdding = Math.max(this.mostAdding, this.adding);
    if (token !== undefined) this.accept(token);
    const read = this.value;
    await this.trial.sleep(1);
    this.value = read + 1;
    this.adding -= 1;
  }

  /** Asserts that no two callers added at the same time, and that no addition was lost. */
  assertExact(additions: number): void {
    assert.equal(this.mostAdding, 1, 'callers that added at the same time');
    assert.equal(this.additions, additions, 'number of additions');
    assert.equal(this.value, additions, 'counter after the additions');
  }

  private accept(token: bigint): void {
    if (this.lastToken !== undefined)
      assert.ok(token > this.lastToken, `fencing token ${token} after ${this.lastToken}`);
    this.lastToken = token;
  }
}
