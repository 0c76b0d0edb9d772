export type { BackendFixture, SkippedTest } from './backend-fixture.interface.js';
export {
  type ConformanceSelection,
  describeBackendConformance,
  type TestRunner,
} from './describe-backend-conformance.js';
export { runConformanceProcess } from './run-conformance-process.js';
