import { LOAD } from '../../support/suites/selections.js';
import { describeSharedMemoryConformance } from '../../support/suites/shared-memory-conformance.js';

describeSharedMemoryConformance(LOAD);
