import { CasBackend } from '../cas/cas.backend.js';
import { type SqliteBackendOptions, SqliteStore } from './sqlite.store.js';

/**
 * Stores locks in an SQLite file that the processes of one machine share: `new SqliteBackend({ file })`. The processes
 * may run in different containers that share the folder of the file. The backend needs no server. It requires either
 * Node 22.13 or later, or the package `better-sqlite3`.
 *
 * Limitation: the file must not be on a network file system such as NFS, SMB or EFS. SQLite coordinates its processes
 * through shared memory, so two machines could hold the same lock and corrupt the file. On Linux, the backend detects
 * such a file system and refuses to use it. It also refuses a file that is mounted without its folder.
 */
export class SqliteBackend extends CasBackend {
  /** @throws LockConfigError if an option is invalid. */
  constructor(options: SqliteBackendOptions) {
    super({ store: () => new SqliteStore(options), driftRatio: options?.driftRatio });
  }
}
