export { EtcdBackend } from './etcd.backend.js';
export type { EtcdBackendOptions, EtcdTls } from './etcd.options.js';
