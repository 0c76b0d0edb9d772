import { getConformanceProcessArgs } from '../../support/conformance/conformance-process-args.js';
import { describeFullConformance } from '../../support/conformance/describe-full-conformance.js';
import { createMemoryFixture } from '../../support/conformance/memory.fixture.js';
import { LOAD } from '../../support/suites/selections.js';

describeFullConformance(
  { ...createMemoryFixture(), getChildProcessArgs: () => getConformanceProcessArgs({ kind: 'memory' }) },
  LOAD,
);
