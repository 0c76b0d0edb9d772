// A child process of the conformance suite whose backend has the mistake that its argument names.
import type { LockBackend } from '../../../lib/core/contract/lock-backend.interface.js';
import { MemoryBackend } from '../../../lib/entries/memory.js';
import { runConformanceProcess } from '../../support/conformance/run-conformance-process.js';

const store = new MemoryBackend();
const backend: LockBackend = {
  name: 'broken',
  claim: (request) => {
    const claim = store.claim(request);
    // The core keeps the process alive during a call, so the backend has to end the process itself.
    return process.argv[2] === 'exits' ? { ...claim, withdraw: () => process.exit(0) } : claim;
  },
  records: store.records,
  inspect: (key) => store.inspect(key),
  list: (options) => store.list(options),
  evict: (key, id) => store.evict(key, id),
};
// This timer stands for an idle connection that keeps the process alive.
if (process.argv[2] === 'stays') setTimeout(() => undefined, 120_000);

await runConformanceProcess(backend);
