export { type EtcdTls } from '../stores/etcd.http.js';
export { EtcdStore, type EtcdStoreOptions } from './store.js';
