export { type EtcdTls } from './connections.js';
export { EtcdStore, type EtcdStoreOptions } from './store.js';
