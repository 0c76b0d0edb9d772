import { CasBackend } from '../cas/cas.backend.js';
import type { MysqlBackendOptions } from './mysql.options.js';
import { MysqlStore } from './mysql.store.js';

/**
 * Stores locks in a table of MySQL 8 or MariaDB 10.6 and later: `new MysqlBackend({ url })`. The backend connects on
 * first use. It never writes in a transaction of the application.
 *
 * These servers cannot notify their clients. A waiter sees a release in its own process immediately, but has to poll
 * for releases in other processes. On average, a waiter in another process notices a release late, by a quarter of the
 * time for which the lock was held. That average delay is at most 50 ms.
 *
 * Limitation: if the database loses confirmed writes, it also loses locks. That can happen if
 * `innodb_flush_log_at_trx_commit` is not 1, or after a failover to an asynchronous replica.
 */
export class MysqlBackend extends CasBackend {
  /** @throws LockConfigError if an option is invalid. */
  constructor(options: MysqlBackendOptions) {
    super({ store: () => new MysqlStore(options), driftRatio: options?.driftRatio });
  }
}
