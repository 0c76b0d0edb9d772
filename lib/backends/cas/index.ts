export { CasBackend, type CasBackendOptions } from './cas.backend.js';
export type { CasStore, Version, Versioned, Written } from './cas-store.interface.js';
export { MemoryStore } from './memory.store.js';
