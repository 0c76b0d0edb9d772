import { isName, isObject, type OptionRule, type OptionRules, validateOptions } from '../../utils/validate-options.js';
import type { BackendFixture } from './backend-fixture.interface.js';
import { createVariants } from './case-variant.js';
import { claimCases } from './cases/index.js';
import type { CaseSelectionOptions } from './case-selection-options.interface.js';
import { mutexModes } from './mutex-modes.js';
import { prepareCases } from './prepare-cases.js';
import { registerCases, resolveRunner } from './register-cases.js';
import { TestContext } from './test-context.js';
import { RUNNER_RULES, type RunnerOptions, type TestRunner } from './test-runner.js';

const SELECTORS_RULE: OptionRule = [
  'an array of tags and { name } objects',
  (value) => Array.isArray(value) && value.every((selector) => isName(selector) || isObject(selector)),
];
const OPTION_RULES: OptionRules<TestRunner & CaseSelectionOptions> = {
  ...RUNNER_RULES,
  only: SELECTORS_RULE,
  except: SELECTORS_RULE,
};

/**
 * Registers the tests of the contract of `LockBackend` with a test runner. It uses the global functions `describe` and
 * `it`, unless `options` provides others.
 *
 * A skipped case is registered as a passing test whose name starts with `NOT RUN` and includes the reason. As a result,
 * every runner shows the case, and a build that forbids skipped tests does not fail.
 *
 * Each case runs once. The suite never repeats a case that has failed.
 *
 * @throws Error if an entry of `fixture.skip` has no reason, or if a selector of `fixture.skip`, `options.only` or
 * `options.except` matches no case.
 *
 * @experimental A minor version may change this API.
 */
export function describeBackendConformance(
  fixture: BackendFixture,
  options: RunnerOptions & CaseSelectionOptions = {},
): void {
  validateOptions(options, OPTION_RULES, 'describeBackendConformance');
  const cases = prepareCases(createVariants(claimCases, mutexModes), TestContext, fixture, options);
  registerCases(resolveRunner(options), `conformance of ${fixture.name}`, cases);
}
