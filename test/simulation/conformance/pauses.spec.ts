import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { CasBackend, MemoryStore } from '../../../lib/backends/index.js';
import { createRandomGenerator } from '../../../lib/testing/conformance/fault-plan.js';
import { FaultyBackend } from '../../../lib/testing/conformance/faulty.backend.js';
import { type BackendFixture } from '../../../lib/testing/conformance/index.js';
import { type BackendClaim, type LockBackend } from '../../../lib/core/lock-backend.interface.js';
import { MemoryBackend } from '../../../lib/backends/memory/index.js';
import { IdleClock } from '../../support/idle-clock.js';
import { collectCases } from '../../support/suites/collect-cases.js';
import { ONE_MODE_WITHOUT_LOAD } from '../../support/suites/one-mode.js';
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
  const emitWarning = jest.spyOn(process, 'emitWarning').mockReturnValue();
  beforeEach(() => void emitWarning.mockClear());

  describe.each(Object.entries(BACKENDS))('passes the correct backend %s', (name, createStore) => {
    it.each(SEEDS)('with seed %i', async (seed) => {
      const chance = createRandomGenerator(seed);
      const clock = new PausingClock(chance);
      const connect = createStore(clock);
      // Each call takes a millisecond, so that the process can pause before or after it takes effect.
      const plan = () => (chance() < 0.5 ? { delayMs: 1 } : { replyDelayMs: 1 });
      const fixture: BackendFixture = { name, clock, connect: () => new FaultyBackend(connect(), { plan, clock }) };
      const failures: string[] = [];
      for (const { name: title, run } of collectCases(fixture, { only: ONE_MODE_WITHOUT_LOAD })) {
        await run().catch((error: unknown) => failures.push(`${title}: ${String(error)}`));
      }
      expect(failures).toEqual([]);
    });
  });

  it('fails a backend whose renewals do not restart the lease', async () => {
    const clock = new PausingClock(createRandomGenerator(1));
    const fixture = createBrokenFixture('broken', () => ({ claim: () => ({ renew: () => 'renewed' }) }), clock);
    const [renewals] = collectCases(fixture, { only: 'renewals keep a claim held for longer than its lease' });
    await expect(renewals!.run()).rejects.toThrow('was granted, and should have been refused');
    expect(emitWarning.mock.calls[0]).toEqual([expect.stringContaining('runs again'), 'ConformanceWarning']);
  });

  it('does not run a case again in which a fencing token has fallen', async () => {
    const clock = new PausingClock(() => 0);
    const withSameSequence = (claim: BackendClaim): Partial<BackendClaim> => ({
      attempt: async (options) => {
        const status = await claim.attempt(options);
        return status.held ? { ...status, sequence: 1n } : status;
      },
      watch: (notify) => claim.watch!(() => notify()),
    });
    const fixture = createBrokenFixture('broken', () => ({ claim: withSameSequence }), clock);
    const [forced] = collectCases(fixture, { only: /the next fencing token is larger/ });
    await expect(forced!.run()).rejects.toThrow('the fencing token of the next holder is larger');
    expect(emitWarning).not.toHaveBeenCalled();
  });
});
