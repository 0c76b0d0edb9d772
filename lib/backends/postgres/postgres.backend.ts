import { CasBackend } from '../cas/cas.backend.js';
import type { PostgresBackendOptions } from './postgres.options.js';
import { PostgresStore } from './postgres.store.js';

/**
 * Stores locks in a table of PostgreSQL 12 or later: `new PostgresBackend({ url })`. The backend connects on first use.
 * Its writes are never part of the application's transactions.
 *
 * Limitation: if the database loses confirmed writes, it also loses locks. That can happen after a failover to
 * an asynchronous standby. The backend overrides `synchronous_commit = off` for its own statements.
 */
export class PostgresBackend extends CasBackend {
  /** @throws LockConfigError if an option is invalid. */
  constructor(options: PostgresBackendOptions) {
    super({ store: () => new PostgresStore(options), driftRatio: options?.driftRatio });
  }
}
