export type { BackendFixture, SkippedTest } from './backend-fixture.interface.js';
export type { CaseSelector, CaseSelectionOptions, ConformanceTag } from './case-selection-options.interface.js';
export { describeBackendConformance } from './describe-backend-conformance.js';
export { describeStoreConformance } from './store/describe-store-conformance.js';
export type { StoreFixture } from './store/store-fixture.interface.js';
export type { RunnerOptions, TestRunner } from './test-runner.js';
