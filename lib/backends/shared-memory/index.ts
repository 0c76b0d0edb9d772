export { type SharedMemorySize } from './buckets.js';
export { SharedMemoryStore, type SharedMemoryStoreOptions } from './shared-memory.store.js';
