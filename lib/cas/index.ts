export { CasBackend, type CasBackendOptions } from './backend.js';
export type { CasStore, Version, Versioned, Written } from './store-contract.js';
export { MemoryStore } from './stores/memory-store.js';
