import { CasBackend } from '../cas/cas.backend.js';
import { type MysqlBackendOptions, MysqlStore } from './mysql.store.js';

/**
 * Stores locks in a table of MySQL 8 or MariaDB 10.6 and later: `new MysqlBackend({ url })`. Each
 * write is a transaction of its own.
 *
 * These servers cannot notify their clients. So a waiter learns at once of a release by its own process, and asks for those
 * of other processes. On average, it gets these late by a quarter of the time for which the lock was held, up to 50 ms.
 *
 * What it cannot promise: a database that loses confirmed writes also loses locks. That can happen with
 * `innodb_flush_log_at_trx_commit` other than 1, or after a failover to an asynchronous replica.
 */
export class MysqlBackend extends CasBackend {
  /** @throws LockConfigError if an option is invalid. */
  constructor(options: MysqlBackendOptions) {
    super({ store: new MysqlStore(options), driftRatio: options.driftRatio });
  }
}
