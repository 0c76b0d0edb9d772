export { MongoBackend } from './mongo.backend.js';
export type { MongoBackendOptions, MongoClientLike, MongooseConnectionLike } from './mongo.options.js';
