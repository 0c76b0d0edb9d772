export { ZooKeeperBackend } from '../backends/zookeeper/zookeeper.backend.js';
export type { ZooKeeperBackendOptions } from '../backends/zookeeper/zookeeper.options.js';
