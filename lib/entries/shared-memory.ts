export { type SharedMemorySizeOptions } from '../backends/shared-memory/buckets.js';
export { SharedMemoryBackend } from '../backends/shared-memory/shared-memory.backend.js';
export type { SharedMemoryBackendOptions } from '../backends/shared-memory/shared-memory.store.js';
