import { SharedMemoryBackend } from '../../../lib/backends/shared-memory/index.js';
import { SharedMemoryStore } from '../../../lib/backends/shared-memory/shared-memory.store.js';
import { describeBackendConformance } from '../../../lib/testing/conformance/index.js';
import { getConformanceProcessArgs } from '../../support/conformance-process-args.js';
import { countKeys } from '../../support/memory.fixture.js';
import { ONE_MODE } from '../../support/suites/one-mode.js';

// Runs in real time, because threads can notify each other only there. Each client has a store of its own on the shared
// buffer, as a thread has.
const buffer = SharedMemoryBackend.allocate();
describeBackendConformance(
  {
    name: 'compare-and-swap in shared memory',
    connect: () => new SharedMemoryBackend({ buffer }),
    getChildProcessArgs: () => getConformanceProcessArgs({ kind: 'shared-memory' }),
    countLeftovers: () => countKeys({ list: () => new SharedMemoryStore({ buffer }).list('') }),
    leaseMs: 200,
  },
  { only: ONE_MODE },
);
