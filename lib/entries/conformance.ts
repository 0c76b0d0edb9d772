export type { BackendFixture, SkippedTest } from '../testing/conformance/backend-fixture.interface.js';
export type {
  CaseSelector,
  CaseSelectionOptions,
  ConformanceTag,
} from '../testing/conformance/case-selection-options.interface.js';
export { describeBackendConformance } from '../testing/conformance/describe-backend-conformance.js';
export { describeStoreConformance } from '../testing/conformance/store/describe-store-conformance.js';
export type { StoreFixture } from '../testing/conformance/store/store-fixture.interface.js';
export type { RunnerOptions, TestRunner } from '../testing/conformance/test-runner.js';
