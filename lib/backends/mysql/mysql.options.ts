import type { Pool } from 'mysql2';
import type { Pool as PromisePool } from 'mysql2/promise';
import type { SqlBackendOptions } from '../cas/sql-backend.options.js';

/** The options of `MysqlBackend`. Either `url` or `pool` is required. */
export type MysqlBackendOptions = SqlBackendOptions<Pool | PromisePool>;
