export { EtcdBackend } from '../backends/etcd/etcd.backend.js';
export type { EtcdBackendOptions, EtcdTlsOptions } from '../backends/etcd/etcd.options.js';
