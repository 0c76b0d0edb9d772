export { MongoBackend } from '../backends/mongodb/mongo.backend.js';
export type {
  MongoBackendOptions,
  MongoClientLike,
  MongooseConnectionLike,
} from '../backends/mongodb/mongo.options.js';
