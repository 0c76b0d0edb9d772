export { RedisBackend } from './redis.backend.js';
export type { RedisBackendOptions, RedisConnectionOptions } from './redis.options.js';
