import { CasBackend } from '../cas/cas.backend.js';
import { type SqliteBackendOptions, SqliteStore } from './sqlite.store.js';

/**
 * Stores locks in a file of SQLite, for the processes of one machine:
 * `new SqliteBackend({ file })`. The processes may run in several containers that share a
 * volume. It needs no server, only Node 22.13 or later, or the package `better-sqlite3`.
 *
 * What it cannot promise: on a network file system, such as NFS, SMB or EFS, several machines could hold the same lock,
 * and damage the file. SQLite needs memory that all its processes share, which two machines do not have. On Linux, such
 * a file is refused.
 */
export class SqliteBackend extends CasBackend {
  /** @throws LockConfigError if an option is invalid. */
  constructor(options: SqliteBackendOptions) {
    super({ store: new SqliteStore(options), driftRatio: options.driftRatio });
  }
}
