import { systemClock } from '../../core/clock.js';
import type { BackendFixture } from './backend-fixture.interface.js';
import { caseTimes } from './timeouts.js';
import { type CaseInMode, conformanceCases } from './cases/index.js';
import { LockTrial } from './lock-test-context.js';
import type { Trial } from './test-context.js';

/** A delay of this part of `trial.leaseMs` may fail a timed case, because several delays add up within one lease. */
const HARMFUL_DELAY = 1 / 10;
/** The longest lease of a timed case, as a multiple of the lease of the fixture. */
const MAX_LEASE_FACTOR = 8;

/** The functions of a test runner that the suite needs. Jest, Vitest, Mocha and `node:test` have them. */
export interface TestRunner {
  readonly describe: (name: string, body: () => void) => unknown;
  readonly it: (name: string, body: () => Promise<void>, timeoutMs?: number) => unknown;
}

/** Selects the cases to run. */
export interface ConformanceSelection {
  /**
   * The name of one case, for all its modes, or an expression that is searched in `<part>: <title>`. Default: all
   * cases.
   */
  readonly only?: string | RegExp | undefined;
}

/**
 * Registers the conformance suite of a backend with a test runner. Default: the global functions `describe` and `it`.
 *
 * A skipped case is registered as a test that passes. Its name begins with `NOT RUN` and has the reason. So every
 * runner shows it, and it does not fail a build that allows no skipped tests.
 *
 * @throws Error if a skip has no reason, or if a skip or `only` matches no case.
 */
export function describeBackendConformance(
  fixture: BackendFixture,
  options: { readonly [Name in keyof TestRunner]?: TestRunner[Name] | undefined } & ConformanceSelection = {},
): void {
  const runner = globalThis as unknown as TestRunner;
  const { describe = runner.describe, it = runner.it, only = /(?:)/ } = options;
  const { name: backend, skip: skips = [] } = fixture;
  for (const { test, reason } of skips) {
    if (typeof reason !== 'string' || reason.trim() === '')
      throw new Error(`The fixture ${backend} skips ${test} without a reason. Add one.`);
    if (!conformanceCases.some((each) => matches(each, test))) {
      throw new Error(`The fixture ${backend} skips ${test}, but no case matches it. Was the case renamed?`);
    }
  }
  const selected = conformanceCases.filter((each) => matches(each, only));
  if (selected.length === 0) throw new Error(`No conformance case matches ${only}.`);
  // The case, its clean-up and the earlier runs of a timed case may take `limitMs` each. The rest is a margin.
  const limitMs = 3.5 * caseTimes(fixture).limitMs;
  const running = new Set<Trial>();

  const register = (each: CaseInMode): void => {
    const skip = skips.find(({ test }) => matches(each, test));
    if (skip !== undefined) return void it(`NOT RUN (${skip.reason}): ${each.title}`, async () => undefined);
    const body = function (this: { timeout?: unknown } | undefined): Promise<void> {
      // Mocha ignores the third argument of `it`.
      if (typeof this?.timeout === 'function') this.timeout(limitMs);
      if (each.isTimed) return runTimedCase(fixture, each, running);
      return runCase(new LockTrial(fixture, each.mode, running), each);
    };
    it(each.title, body, limitMs);
  };
  describe(`conformance of ${backend}`, () => {
    for (const part of new Set(selected.map((each) => each.part))) {
      describe(part, () => selected.filter((each) => each.part === part).forEach(register));
    }
  });
}

function matches({ part, name, title }: CaseInMode, test: string | RegExp): boolean {
  return typeof test === 'string' ? test === name : `${part}: ${title}`.search(test) >= 0;
}

/**
 * Runs a timed case. If it fails after a measured delay that was too long for its lease, the failure says nothing about
 * the backend, so the case runs with twice the lease. A wrong backend fails with every lease.
 */
async function runTimedCase(fixture: BackendFixture, each: CaseInMode, running: Set<Trial>): Promise<void> {
  const { clock = systemClock } = fixture;
  const startedAt = clock.now();
  for (let leaseFactor = 1; ; leaseFactor *= 2) {
    const trial = new LockTrial(fixture, each.mode, running, leaseFactor);
    try {
      return await trial.delays.recordPausesDuring(() => runCase(trial, each));
    } catch (error) {
      const wasDelayed = trial.delays.longestMs >= HARMFUL_DELAY * trial.leaseMs;
      if (!wasDelayed || leaseFactor === MAX_LEASE_FACTOR || clock.now() - startedAt >= trial.limitMs) throw error;
    }
  }
}

/** Runs the case and its clean-up. If both fail, the error of the case is reported, because it says more. */
async function runCase(trial: LockTrial, { run }: CaseInMode): Promise<void> {
  try {
    await withinLimit(trial, run(trial));
  } catch (error) {
    await withinLimit(trial, trial.end()).catch(() => undefined);
    throw error;
  }
  await withinLimit(trial, trial.end());
}

async function withinLimit({ fixture, limitMs }: LockTrial, work: Promise<void>): Promise<void> {
  const { clock = systemClock } = fixture;
  await new Promise<void>((resolve, reject) => {
    const alarm = clock.setTimeout(() => reject(new Error(`the case did not end within ${limitMs} ms`)), limitMs);
    void work.then(resolve, reject).finally(() => alarm.cancel());
  });
}
