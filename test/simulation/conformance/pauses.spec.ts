import { describe, expect, it } from '@jest/globals';
import { CasBackend } from '../../../lib/entries/backend.js';
import { MemoryStore } from '../../support/backends/memory.store.js';
import { MemoryBackend } from '../../../lib/entries/memory.js';
import { type LockBackend } from '../../../lib/core/contract/lock-backend.interface.js';
import { createRandomGenerator } from '../../../lib/testing/conformance/create-random-generator.js';
import { FaultyBackend } from '../../support/conformance/faulty.backend.js';
import type { FullFixture } from '../../support/conformance/full-fixture.interface.js';
import { collectCases } from '../../support/suites/collect-cases.js';
import { CLAIMS_AND_LOCKS } from '../../support/suites/selections.js';
import { IdleClock } from '../../support/time/idle-clock.js';
import { createBrokenFixture } from './broken-backend.js';

/** The duration of each pause, which is three times the lease of the fixtures. */
const PAUSE_MS = 1_500;
const SEEDS = Array.from({ length: 10 }, (_, n) => n + 1);

/** The clock of a process that pauses at random alarms, and then runs for at least as long as it has paused. */
class PausingClock extends IdleClock {
  private nextPauseAt = 0;

  constructor(private readonly chance: () => number) {
    super();
  }

  override setTimeout(callback: () => void, delayMs: number): ReturnType<IdleClock['setTimeout']> {
    return super.setTimeout(() => {
      if (this.now() >= this.nextPauseAt && this.chance() < 0.1) this.pause();
      callback();
    }, delayMs);
  }

  private pause(): void {
    this.skip(PAUSE_MS);
    this.nextPauseAt = this.now() + PAUSE_MS;
  }
}

const BACKENDS: Readonly<Record<string, (clock: IdleClock) => () => LockBackend>> = {
  memory: (clock) => {
    const store = new MemoryBackend({ clock, expires: true });
    return () => store;
  },
  'compare-and-swap': (clock) => {
    const store = new MemoryStore(() => clock.now());
    return () => new CasBackend({ store }, { clock });
  },
};

describe('the conformance suite in a process that pauses for longer than a lease', () => {
  describe.each(Object.entries(BACKENDS))('passes the correct backend %s', (name, createStore) => {
    it.each(SEEDS)('with seed %i', async (seed) => {
      const chance = createRandomGenerator(seed);
      const clock = new PausingClock(chance);
      const connect = createStore(clock);
      // Each call takes a millisecond, so that the process can pause before or after it takes effect.
      const plan = () => (chance() < 0.5 ? { delayMs: 1 } : { replyDelayMs: 1 });
      const fixture: FullFixture = { name, clock, connect: () => new FaultyBackend(connect(), { plan, clock }) };
      const failures: string[] = [];
      for (const { name: title, run } of collectCases(fixture, CLAIMS_AND_LOCKS)) {
        await run().catch((error: unknown) => failures.push(`${title}: ${String(error)}`));
      }
      expect(failures).toEqual([]);
    });
  });

  it('fails a backend whose renewals do not restart the lease', async () => {
    const clock = new PausingClock(createRandomGenerator(1));
    const fixture = createBrokenFixture('broken', () => ({ claim: () => ({ renew: () => 'renewed' }) }), clock);
    const [renewals] = collectCases(fixture, {
      only: [{ name: 'renewals keep a claim held for longer than its lease' }],
    });
    await expect(renewals!.run()).rejects.toThrow('was granted, and should have been refused');
  });
});
