export { type EtcdTls } from './etcd-gateway.js';
export { EtcdBackend } from './etcd.backend.js';
export type { EtcdBackendOptions } from './etcd.store.js';
