import { CasBackend } from '../cas/cas.backend.js';
import { type PostgresBackendOptions, PostgresStore } from './postgres.store.js';

/**
 * Stores locks in a table of PostgreSQL 12 or later: `new PostgresBackend({ url })`. No
 * write is part of a transaction of the application.
 *
 * What it cannot promise: a database that loses confirmed writes also loses locks. That can happen with
 * `synchronous_commit = off`, or after a failover to an asynchronous standby.
 */
export class PostgresBackend extends CasBackend {
  /** @throws LockConfigError if an option is invalid. */
  constructor(options: PostgresBackendOptions) {
    super({ store: new PostgresStore(options), driftRatio: options.driftRatio });
  }
}
