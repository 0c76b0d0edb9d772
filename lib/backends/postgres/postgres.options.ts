import type { Pool } from 'pg';
import type { SqlBackendOptions } from '../cas/sql-backend.options.js';

/** The options of `PostgresBackend`. Either `url` or `pool` is required. */
export interface PostgresBackendOptions extends SqlBackendOptions<Pool> {
  /**
   * Whether the backend wakes up waiters with LISTEN and NOTIFY. LISTEN uses one connection while the process has
   * waiters, and needs a pool of at least three connections. If no notifications arrive, such as with a smaller pool or
   * behind a pooler in transaction mode, waiters poll ten times per second instead. In that case, set this option to
   * `false` to avoid the unnecessary LISTEN and NOTIFY commands. Use the same value in all processes. Default: true.
   */
  readonly listen?: boolean | undefined;
}
