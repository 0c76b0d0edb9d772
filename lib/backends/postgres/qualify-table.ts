import pg, { type ClientConfig } from 'pg';
import { DEFAULT_LOCK_TABLE } from '../../core/contract/default-namespaces.js';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { quote } from '../../errors/messages.js';
import { hasMethod } from '../../utils/validate-options.js';

/**
 * Returns the option `table` with the schema that the URL names, as those of Prisma and JDBC do. `pg` ignores these
 * parameters, so two environments in one database would share their locks.
 *
 * A search path is not followed, because it is a list, and a role or a pooler may replace it.
 *
 * @throws LockConfigError if the settings name different schemas, or name one only in a search path.
 */
export function qualifyTable(source: ClientConfig | string, table = DEFAULT_LOCK_TABLE): string {
  const { connectionString = '', options = '' } = typeof source === 'string' ? { connectionString: source } : source;
  const parameters = new URLSearchParams(/\?(.*)/s.exec(connectionString)?.[1]);
  const tableSchemas = table.split('.').slice(0, -1);
  // Prisma puts `schema=public` into every URL that it generates, so that does not contradict the option.
  const urlSchemas = [...parameters.getAll('schema'), ...parameters.getAll('currentSchema')].filter(
    (name) => name !== 'public' || tableSchemas.length === 0,
  );
  const schemas = new Set([...urlSchemas, ...tableSchemas]);
  if (schemas.size > 1) {
    throw new LockConfigError(
      `PostgresBackend: url and table name different schemas (${[...schemas].join(', ')}). Remove one of them`,
    );
  }
  if (tableSchemas.length > 0) return table;
  const [schema] = schemas;
  if (schema !== undefined) {
    if (/^[A-Za-z_]\w{0,62}$/.test(schema)) return `${schema}.${table}`;
    throw new LockConfigError(
      `PostgresBackend: the schema in the URL must have up to 63 letters, digits and _, not ${quote(schema)}`,
    );
  }
  if (hasMethod(source, 'onConnect')) {
    throw new LockConfigError(
      'PostgresBackend: options.onConnect is not called, so the table would not follow a search_path that it sets. ' +
        `Name its schema in the option table, as in 'public.${table}'`,
    );
  }
  // `pg` sends the first of these sources, and the server applies the last search path in it.
  const startupOptions = parameters.get('options') || options || process.env['PGOPTIONS'] || pg.defaults.options || '';
  const searchPath = parameters.get('search_path') ?? /.*search.path=(\S+)/is.exec(startupOptions)?.[1];
  if (searchPath === undefined || /^"?public"?(,|$)/.test(searchPath)) return table;
  throw new LockConfigError(
    `PostgresBackend: the table does not follow the search_path of the connection (${searchPath}). ` +
      `Name its schema in the option table, as in 'public.${table}'`,
  );
}
