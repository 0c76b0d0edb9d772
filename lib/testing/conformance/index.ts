export type { BackendFixture, SkippedTest } from './backend-fixture.interface.js';
export type { CaseSelector, ConformanceSelection, ConformanceTag } from './conformance-selection.interface.js';
export { describeBackendConformance, type TestRunner } from './describe-backend-conformance.js';
export { runConformanceProcess } from './run-conformance-process.js';
