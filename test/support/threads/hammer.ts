import { type MessagePort, parentPort, workerData } from 'node:worker_threads';
import { SharedMemoryStore } from '../../../lib/backends/shared-memory/shared-memory.store.js';

const { buffer, forMs } = workerData as { buffer: SharedArrayBuffer; forMs: number };
const store = new SharedMemoryStore({ buffer });
const endAt = Date.now() + forMs;
let torn = 0;
let written = 0;

// Each value repeats one byte, so that a mix of two values is noticed.
for (let round = 0; Date.now() < endAt; round += 1) {
  try {
    const seen = await store.read('x');
    if (seen !== null && seen.value.some((byte) => byte !== seen.value[0])) torn += 1;
    const next = Buffer.alloc(200 + (round % 100), round % 251);
    if ((await store.write({ key: 'x', next, expected: seen?.version ?? null, notify: true })).ok) written += 1;
  } catch {
    torn += 1;
  }
}
// oxlint-disable-next-line unicorn/require-post-message-target-origin -- a thread has no origin
(parentPort as MessagePort).postMessage({ torn, written });
