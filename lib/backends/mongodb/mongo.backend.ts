import { CasBackend } from '../cas/cas.backend.js';
import type { MongoBackendOptions } from './mongo.options.js';
import { MongoStore } from './mongo.store.js';

/**
 * Stores locks in a collection of MongoDB 6 or later: `new MongoBackend({ url })`, or with the application's `client`
 * or Mongoose `connection`. The backend connects on first use. Its writes are never part of the application's
 * transactions, and always wait for a majority of the replica set, whatever the URL or the client specifies.
 *
 * Limitation: the driver keeps the process alive while it is connected. With `url`, the backend therefore disconnects
 * after five seconds without a request. It remembers the members of the replica set for its next connection.
 */
export class MongoBackend extends CasBackend {
  /** @throws LockConfigError if an option is invalid. */
  constructor(options: MongoBackendOptions) {
    super({ store: () => new MongoStore(options), driftRatio: options?.driftRatio });
  }
}
