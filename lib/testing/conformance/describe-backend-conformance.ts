import { systemClock } from '../../core/clock.js';
import type { BackendFixture } from './backend-fixture.interface.js';
import { CaseScheduler } from './case-scheduler.js';
import { getTimeouts } from './timeouts.js';
import { type CaseVariant, conformanceCases } from './cases/index.js';
import { LockTestContext } from './lock-test-context.js';
import { SafetyViolationError } from './safety-violation.error.js';
import type { TestContext } from './test-context.js';

/**
 * A delay of at least this fraction of `context.shortLeaseMs` can explain the failure of a timing-sensitive case. The
 * fraction is small, because several delays can add up within one lease.
 */
const SIGNIFICANT_DELAY_FRACTION = 1 / 10;
/** The longest `shortLeaseMs` with which a timing-sensitive case is retried, as a multiple of `fixture.leaseMs`. */
const MAX_LEASE_FACTOR = 8;

/** All suites share one scheduler, because they share the event loop. */
const scheduler = new CaseScheduler();

/** The functions of a test runner that the suite needs. Jest, Vitest, Mocha and `node:test` have them. */
export interface TestRunner {
  readonly describe: (name: string, body: () => void) => unknown;
  readonly it: (name: string, body: () => Promise<void>, timeoutMs?: number) => unknown;
}

/** Selects the cases to run. */
export interface ConformanceSelection {
  /**
   * The name of one case, or a regular expression. A name selects that case in all its modes. A regular expression is
   * matched against `<part>: <title>` of each case. The part is `claims`, `locks` or `load`. Default: all cases.
   */
  readonly only?: string | RegExp | undefined;
}

/**
 * Registers the conformance suite for a backend with a test runner. It uses the global functions `describe` and `it`,
 * unless `options` provides others.
 *
 * A skipped case is registered as a passing test whose name starts with `NOT RUN` and includes the reason. As a result,
 * every runner shows the case, and a build that forbids skipped tests does not fail.
 *
 * @throws Error if an entry of `fixture.skip` has no reason or matches no case, or if `options.only` matches no case.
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
    if (!conformanceCases.some((variant) => isMatch(variant, test))) {
      throw new Error(`The fixture ${backend} skips ${test}, but no case matches it. Was the case renamed?`);
    }
  }
  const selected = conformanceCases.filter((variant) => isMatch(variant, only));
  if (selected.length === 0) throw new Error(`No conformance case matches ${only}.`);
  // The case, its teardown, and the earlier runs of a timing-sensitive case may each take `caseTimeoutMs`. The factor
  // of 3.5 instead of 3 adds a safety margin.
  const testTimeoutMs = 3.5 * getTimeouts(fixture).caseTimeoutMs;
  const loadCaseCount = selected.filter(({ part }) => part === 'load').length;
  const activeContexts = new Set<TestContext>();

  const register = (variant: CaseVariant): void => {
    const skip = skips.find(({ test }) => isMatch(variant, test));
    if (skip !== undefined) return void it(`NOT RUN (${skip.reason}): ${variant.title}`, async () => undefined);
    const run = (): Promise<void> =>
      variant.isTimingSensitive
        ? runTimingSensitiveCase(fixture, variant, activeContexts)
        : runCase(new LockTestContext(fixture, variant.mode, activeContexts), variant);
    // The timeout of a case of load includes its wait for the cases before it.
    const timeoutMs = variant.part === 'load' ? (loadCaseCount + 1) * testTimeoutMs : testTimeoutMs;
    const body = function (this: { timeout?: unknown } | undefined): Promise<void> {
      // Mocha ignores the third argument of `it`.
      if (typeof this?.timeout === 'function') this.timeout(timeoutMs);
      return variant.part === 'load' ? scheduler.runAlone(run) : scheduler.runConcurrently(run);
    };
    it(variant.title, body, timeoutMs);
  };
  describe(`conformance of ${backend}`, () => {
    for (const part of new Set(selected.map((variant) => variant.part))) {
      describe(part, () => selected.filter((variant) => variant.part === part).forEach(register));
    }
  });
}

function isMatch({ part, name, title }: CaseVariant, test: string | RegExp): boolean {
  return typeof test === 'string' ? test === name : `${part}: ${title}`.search(test) >= 0;
}

/**
 * Runs a timing-sensitive case. If the case fails after a measured delay that was too long for its lease, the backend
 * may not be at fault. The case then runs again with twice the lease duration, and the failure is reported as a process
 * warning. The retries end at `MAX_LEASE_FACTOR`, or when the runs have taken `caseTimeoutMs` in total. The case is
 * never retried after a `SafetyViolationError`, such as two holders at once or a fencing token that does not increase.
 */
async function runTimingSensitiveCase(
  fixture: BackendFixture,
  variant: CaseVariant,
  activeContexts: Set<TestContext>,
): Promise<void> {
  const { clock = systemClock } = fixture;
  const startedAt = clock.now();
  for (let leaseFactor = 1; ; leaseFactor *= 2) {
    const context = new LockTestContext(fixture, variant.mode, activeContexts, leaseFactor);
    try {
      return await context.delayMeter.recordPausesDuring(() => runCase(context, variant));
    } catch (error) {
      const wasDelayed = context.delayMeter.longestMs >= SIGNIFICANT_DELAY_FRACTION * context.shortLeaseMs;
      const isLastRun = leaseFactor === MAX_LEASE_FACTOR || clock.now() - startedAt >= context.caseTimeoutMs;
      if (!wasDelayed || isLastRun || error instanceof SafetyViolationError) throw error;
      const delay = `a delay of ${Math.round(context.delayMeter.longestMs)} ms`;
      const message = `"${variant.title}" failed after ${delay}, and runs again with twice the lease: ${String(error)}`;
      process.emitWarning(message, 'ConformanceWarning');
    }
  }
}

/**
 * Runs the case and its teardown. If both fail, the error of the case is thrown, because it is the more informative
 * one.
 */
async function runCase(context: LockTestContext, { run }: CaseVariant): Promise<void> {
  try {
    await withCaseTimeout(context, run(context));
  } catch (error) {
    await withCaseTimeout(context, context.tearDown()).catch(() => undefined);
    throw error;
  }
  await withCaseTimeout(context, context.tearDown());
}

/** Waits for `work`, and rejects if that takes longer than `caseTimeoutMs`. */
async function withCaseTimeout({ fixture, caseTimeoutMs }: LockTestContext, work: Promise<void>): Promise<void> {
  const { clock = systemClock } = fixture;
  await new Promise<void>((resolve, reject) => {
    const timer = clock.setTimeout(
      () => reject(new Error(`the case did not end within ${caseTimeoutMs} ms`)),
      caseTimeoutMs,
    );
    void work.then(resolve, reject).finally(() => timer.cancel());
  });
}
