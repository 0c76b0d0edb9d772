export { type EtcdTls } from './etcd-gateway.js';
export { EtcdStore, type EtcdStoreOptions } from './etcd.store.js';
