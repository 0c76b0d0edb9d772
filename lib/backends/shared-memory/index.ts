export { type SharedMemorySizeOptions } from './buckets.js';
export { SharedMemoryBackend } from './shared-memory.backend.js';
export type { SharedMemoryBackendOptions } from './shared-memory.store.js';
