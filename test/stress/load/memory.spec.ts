import { describeBackendConformance } from '../../../lib/testing/conformance/index.js';
import { getConformanceProcessArgs } from '../../support/conformance-process-args.js';
import { createMemoryFixture } from '../../support/memory.fixture.js';
import { LOAD } from '../../support/suites/selections.js';

describeBackendConformance(
  { ...createMemoryFixture(), getChildProcessArgs: () => getConformanceProcessArgs({ kind: 'memory' }) },
  LOAD,
);
