export { EtcdBackend } from './etcd.backend.js';
export type { EtcdBackendOptions, EtcdTlsOptions } from './etcd.options.js';
