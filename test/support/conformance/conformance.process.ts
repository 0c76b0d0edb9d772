// The child process of the conformance suite. Its argument is a ConformanceAddress, as JSON.
import type { LockBackend } from '../../../lib/entries/backend.js';
import { MemoryBackend } from '../../../lib/entries/memory.js';
import { SharedMemoryBackend } from '../../../lib/entries/shared-memory.js';
import { openBackend } from '../backends/backend-address.js';
import type { ConformanceAddress } from './conformance-process-args.js';
import { runConformanceProcess } from './run-conformance-process.js';

/** No case of this process wants a command to time out. */
const COMMAND_TIMEOUT_MS = 30_000;

async function createBackend(address: ConformanceAddress): Promise<LockBackend> {
  if (address.kind === 'memory') return new MemoryBackend({ expires: true });
  if (address.kind === 'shared-memory') return new SharedMemoryBackend({ buffer: SharedMemoryBackend.allocate() });
  return openBackend(address, COMMAND_TIMEOUT_MS);
}

await runConformanceProcess(await createBackend(JSON.parse(process.argv[2]!)));
