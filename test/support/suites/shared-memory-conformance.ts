import { it } from '@jest/globals';
import { SharedMemoryStore } from '../../../lib/backends/shared-memory/shared-memory.store.js';
import { SharedMemoryBackend } from '../../../lib/entries/shared-memory.js';
import { getConformanceProcessArgs } from '../conformance/conformance-process-args.js';
import { describeFullConformance } from '../conformance/describe-full-conformance.js';
import type { FullSelection } from '../conformance/full-fixture.interface.js';
import { countKeys } from '../conformance/memory.fixture.js';

/** Runs the cases of a selection in shared memory. */
export function describeSharedMemoryConformance(selection: FullSelection): void {
  // Runs in real time, because threads can notify each other only there. Each client has a store of its own on the shared
  // buffer, as a thread has.
  const buffer = SharedMemoryBackend.allocate();
  describeFullConformance(
    {
      name: 'compare-and-swap in shared memory',
      connect: () => new SharedMemoryBackend({ buffer }),
      getChildProcessArgs: () => getConformanceProcessArgs({ kind: 'shared-memory' }),
      countLeftovers: () => countKeys({ list: () => new SharedMemoryStore({ buffer }).list('') }),
    },
    { it: it.concurrent, ...selection },
  );
}
