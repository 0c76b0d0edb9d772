export { RedisBackend } from '../backends/redis/redis.backend.js';
export type { RedisBackendOptions, RedisConnectionOptions } from '../backends/redis/redis.options.js';
