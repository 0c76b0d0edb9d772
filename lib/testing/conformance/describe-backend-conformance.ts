import { inspect } from 'node:util';
import { systemClock } from '../../core/clock.js';
import {
  FUNCTION_RULE,
  isName,
  isObject,
  type OptionRule,
  type OptionRules,
  validateOptions,
} from '../../core/utils/validate-options.js';
import type { BackendFixture } from './backend-fixture.interface.js';
import { CaseScheduler } from './case-scheduler.js';
import type { CaseVariant } from './cases/index.js';
import type { ConformanceSelection } from './conformance-selection.interface.js';
import { LockTestContext } from './lock-test-context.js';
import { assertMatchesCase, matches, selectCases } from './select-cases.js';
import type { TestContext } from './test-context.js';
import { getTimeouts } from './timeouts.js';

const SELECTORS_RULE: OptionRule = [
  'an array of tags and { name } objects',
  (value) => Array.isArray(value) && value.every((selector) => isName(selector) || isObject(selector)),
];
const OPTION_RULES: OptionRules<TestRunner & ConformanceSelection> = {
  describe: FUNCTION_RULE,
  it: FUNCTION_RULE,
  only: SELECTORS_RULE,
  except: SELECTORS_RULE,
};

/** The `shortLeaseMs` of a timing-sensitive case, as a multiple of `fixture.leaseMs`. */
const TIMING_SENSITIVE_LEASE_FACTOR = 4;

/** All suites share one scheduler, because they share the event loop. */
const scheduler = new CaseScheduler();

/** The functions of a test runner that the suite needs. Jest, Vitest, Mocha and `node:test` have them. */
export interface TestRunner {
  readonly describe: (name: string, body: () => void) => unknown;
  readonly it: (name: string, body: () => Promise<void>, timeoutMs?: number) => unknown;
}

/**
 * Registers the conformance suite for a backend with a test runner. It uses the global functions `describe` and `it`,
 * unless `options` provides others.
 *
 * A skipped case is registered as a passing test whose name starts with `NOT RUN` and includes the reason. As a result,
 * every runner shows the case, and a build that forbids skipped tests does not fail.
 *
 * Each case runs once. The suite never repeats a case that has failed.
 *
 * @throws Error if an entry of `fixture.skip` has no reason, or if a selector of `fixture.skip`, `options.only` or
 * `options.except` matches no case.
 */
export function describeBackendConformance(
  fixture: BackendFixture,
  options: { readonly [Name in keyof TestRunner]?: TestRunner[Name] | undefined } & ConformanceSelection = {},
): void {
  validateOptions(options, OPTION_RULES, 'describeBackendConformance');
  const runner = globalThis as unknown as TestRunner;
  const { describe = runner.describe, it = runner.it } = options;
  const { name: backend, skip: skips = [] } = fixture;
  for (const { test, reason } of skips) {
    assertMatchesCase(test);
    if (typeof reason !== 'string' || reason.trim() === '')
      throw new Error(`The fixture ${backend} skips ${inspect(test)} without a reason. Add one.`);
  }
  const selected = selectCases(options);
  // The case and its teardown may each take `caseTimeoutMs`. The factor of 2.5 instead of 2 adds a safety margin.
  const testTimeoutMs = 2.5 * getTimeouts(fixture).caseTimeoutMs;
  const loadCaseCount = selected.filter(({ part }) => part === 'load').length;
  const activeContexts = new Set<TestContext>();

  const register = (variant: CaseVariant): void => {
    const skip = skips.find(({ test }) => matches(variant, test));
    if (skip !== undefined) return void it(`NOT RUN (${skip.reason}): ${variant.title}`, async () => undefined);
    const leaseFactor = variant.isTimingSensitive ? TIMING_SENSITIVE_LEASE_FACTOR : 1;
    const run = (): Promise<void> =>
      runCase(new LockTestContext(fixture, variant.mode, activeContexts, leaseFactor), variant);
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

/**
 * Runs the case and its teardown. If both fail, the error of the case is thrown, because it is the more informative
 * one. The teardown of a failed case gets less time, because the backend may hang.
 */
async function runCase(context: LockTestContext, { run }: CaseVariant): Promise<void> {
  try {
    await withTimeout(context, run(context), context.caseTimeoutMs);
  } catch (error) {
    await withTimeout(context, context.tearDown(), context.waitTimeoutMs).catch(() => undefined);
    throw error;
  }
  await withTimeout(context, context.tearDown(), context.caseTimeoutMs);
}

/** Waits for `work`, and rejects if that takes longer than `timeoutMs`. */
async function withTimeout({ fixture }: LockTestContext, work: Promise<void>, timeoutMs: number): Promise<void> {
  const { clock = systemClock } = fixture;
  await new Promise<void>((resolve, reject) => {
    const timer = clock.setTimeout(() => reject(new Error(`the case did not end within ${timeoutMs} ms`)), timeoutMs);
    void work.then(resolve, reject).finally(() => timer.cancel());
  });
}
