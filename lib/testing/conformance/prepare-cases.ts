import { inspect } from 'node:util';
import { systemClock } from '../../utils/clock.js';
import { waitWithTimeout } from '../../utils/wait-with-timeout.js';
import type { SkippedTest } from './backend-fixture.interface.js';
import type { CaseVariant } from './case-variant.js';
import type { CaseSelectionOptions } from './case-selection-options.interface.js';
import type { MutexMode } from './mutex-modes.js';
import type { RunnableCase } from './register-cases.js';
import { assertMatchesCase, matches, selectCases } from './select-cases.js';
import type { ContextFixture, TestContext } from './test-context.js';
import { getTimeouts } from './timeouts.js';

/** The `shortLeaseMs` of a timing-sensitive case, as a multiple of `fixture.leaseMs`. */
const TIMING_SENSITIVE_LEASE_FACTOR = 4;

/**
 * Binds the selected cases of a suite to a fixture. A case that the fixture skips does nothing, and has the reason in
 * its title.
 *
 * @param ContextClass `TestContext` or a subclass. Each run of a case gets a new instance.
 * @throws Error if an entry of `fixture.skip` has no reason, or if a selector matches no case.
 */
export function prepareCases<
  Tag extends string,
  Fixture extends ContextFixture & { readonly skip?: readonly SkippedTest<Tag>[] },
  Context extends TestContext,
>(
  suite: readonly CaseVariant<Context, Tag>[],
  ContextClass: new (fixture: Fixture, mutex: MutexMode, active: Set<TestContext>, leaseFactor: number) => Context,
  fixture: Fixture,
  selection: CaseSelectionOptions<Tag>,
): (RunnableCase & { readonly tags: readonly Tag[] })[] {
  const { name: backend, skip: skips = [] } = fixture;
  for (const { test, reason } of skips) {
    assertMatchesCase(suite, test);
    if (typeof reason !== 'string' || reason.trim() === '')
      throw new Error(`The fixture ${backend} skips ${inspect(test)} without a reason. Add one.`);
  }
  // The case and its teardown may each take `caseTimeoutMs`. The factor of 2.5 instead of 2 adds a safety margin.
  const timeoutMs = 2.5 * getTimeouts(fixture).caseTimeoutMs;
  const activeContexts = new Set<TestContext>();
  return selectCases(suite, selection).map((variant) => {
    const { title, tags, mode } = variant;
    const skip = skips.find(({ test }) => matches(variant, test));
    if (skip !== undefined)
      return { title: `NOT RUN (${skip.reason}): ${title}`, tags, timeoutMs, run: async () => undefined };
    const leaseFactor = variant.isTimingSensitive ? TIMING_SENSITIVE_LEASE_FACTOR : 1;
    const run = (): Promise<void> => runCase(new ContextClass(fixture, mode, activeContexts, leaseFactor), variant.run);
    return { title, tags, timeoutMs, run };
  });
}

/**
 * Runs the case and its teardown. If both fail, the error of the case is thrown, because it is the more informative
 * one. The teardown of a failed case gets less time, because the backend may hang.
 */
async function runCase<Context extends TestContext>(
  context: Context,
  run: (context: Context) => Promise<void>,
): Promise<void> {
  try {
    await withTimeout(context, run(context), context.caseTimeoutMs);
  } catch (error) {
    await withTimeout(context, context.tearDown(), context.waitTimeoutMs).catch(() => undefined);
    throw error;
  }
  await withTimeout(context, context.tearDown(), context.caseTimeoutMs);
}

/** Waits for `work`, and rejects if that takes longer than `timeoutMs`. */
async function withTimeout({ fixture }: TestContext, work: Promise<void>, timeoutMs: number): Promise<void> {
  const { clock = systemClock } = fixture;
  await waitWithTimeout(clock, timeoutMs, work, () => {
    throw new Error(`the case did not end within ${timeoutMs} ms`);
  });
}
