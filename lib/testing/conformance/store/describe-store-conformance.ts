import type { CasStore } from '../../../backends/cas/cas-store.interface.js';
import { systemClock } from '../../../utils/clock.js';
import { validateOptions } from '../../../utils/validate-options.js';
import { registerCases, resolveRunner } from '../register-cases.js';
import { RUNNER_RULES, type RunnerOptions } from '../test-runner.js';
import { batchesCases } from './batches.cases.js';
import { editsCases } from './edits.cases.js';
import { headsCases } from './heads.cases.js';
import { listingCases } from './listing.cases.js';
import type { StoreCase } from './store-case.js';
import type { StoreFixture } from './store-fixture.interface.js';
import { valuesCases } from './values.cases.js';
import { watchingCases } from './watching.cases.js';

interface CaseGroup {
  readonly name: string;
  readonly cases: readonly StoreCase[];
  /** The optional method without which the cases do not apply. */
  readonly requires?: keyof CasStore;
}

const GROUPS: readonly CaseGroup[] = [
  { name: 'read and write', cases: valuesCases },
  { name: 'batches', cases: batchesCases },
  { name: 'list, if the store has it', cases: listingCases, requires: 'list' },
  { name: 'readHeads, if the store has it', cases: headsCases, requires: 'readHeads' },
  { name: 'watch, if the store has it', cases: watchingCases, requires: 'watch' },
  { name: 'edit, if the store has it', cases: editsCases, requires: 'edit' },
];

/**
 * Registers the tests of the contract of `CasStore` with a test runner. It uses the global functions `describe` and
 * `it`, unless `options` provides others. The cases of an optional method pass if the store does not have the method.
 *
 * The suite cannot check that a store keeps its promises across a restart or a failover of its database.
 *
 * @experimental A minor version may change this API.
 */
export function describeStoreConformance(fixture: StoreFixture, options: RunnerOptions = {}): void {
  validateOptions(options, RUNNER_RULES, 'describeStoreConformance');
  const runner = resolveRunner(options);
  const { timeoutMs = 120_000 } = fixture;
  const runCase = async ({ run }: StoreCase, { requires }: CaseGroup): Promise<void> => {
    // A case that waits in vain should fail with its own message, before the timeout of the test runner.
    const deadline = systemClock.now() + timeoutMs / 2;
    const [store, other] = await fixture.createStores();
    try {
      if (requires === undefined || store[requires] !== undefined) await run({ store, other, deadline });
    } finally {
      await Promise.all([store.close?.(), other.close?.()]);
    }
  };
  runner.describe(`conformance of the store ${fixture.name}`, () => {
    for (const group of GROUPS) {
      const cases = group.cases.map((each) => ({ title: each.name, timeoutMs, run: () => runCase(each, group) }));
      registerCases(runner, group.name, cases);
    }
  });
}
