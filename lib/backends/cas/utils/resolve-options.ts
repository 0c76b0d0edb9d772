import { LockConfigError } from '../../../errors/lock-config.error.js';
import type { SqlBackendOptions } from '../sql-backend.options.js';
import { getErrorDetails } from './classify-error.js';
import type { PoolSettings } from './sql-pool.js';

/** The names of all `SqlBackendOptions`, for `assertKnownOptions`. */
export const SQL_OPTION_NAMES = {
  url: true,
  pool: true,
  table: true,
  createTable: true,
  commandTimeoutMs: true,
  driftRatio: true,
} as const;

/** Matches a URL with any protocol, or the path of a socket. The SQL clients ignore the protocol. */
const CONNECTION_STRING_PATTERN = /^\s*([a-z][\w+.-]*:\/\/|socket:|\/)/i;

/**
 * Validates the options of an SQL backend, and applies the defaults.
 *
 * @param protocols The usual URL protocols of the backend, such as `'mysql:'`, for the error message.
 * @throws LockConfigError if an option is invalid.
 */
export function resolvePoolSettings<Pool>(
  backendName: string,
  { url, pool, createTable, commandTimeoutMs }: SqlBackendOptions<Pool>,
  protocols: readonly string[],
  createTableSql: string,
): PoolSettings<Pool> {
  if ((url === undefined) === (pool === undefined)) {
    throw new LockConfigError(
      `${backendName}: set exactly one of url and pool. Is a setting missing, such as DATABASE_URL?`,
    );
  }
  if (url !== undefined && !CONNECTION_STRING_PATTERN.test(url)) throw createProtocolError(backendName, protocols);
  return {
    source: pool ?? url!,
    timeoutMs: resolveTimeoutMs(backendName, commandTimeoutMs),
    createTableSql: createTable ? createTableSql : undefined,
  };
}

/**
 * Returns the URL if it is valid and has one of the given protocols.
 *
 * @throws LockConfigError otherwise. The message does not quote the URL, which may contain a password.
 */
export function validateUrl(backendName: string, url: string, protocols: readonly string[]): string {
  if (URL.canParse(url) && protocols.includes(new URL(url).protocol)) return url;
  throw createProtocolError(backendName, protocols);
}

/**
 * Calls `parse`, in which a client reads a URL, and returns its result.
 *
 * @throws LockConfigError if the client rejects the URL. The client's error is not attached, because it has the URL.
 */
export function parseWithClient<T>(backendName: string, parse: () => T): T {
  try {
    return parse();
  } catch (error) {
    const { message } = getErrorDetails(error);
    throw new LockConfigError(
      `${backendName}: url is invalid (${message}). Check its parameters, and percent-encode special characters`,
    );
  }
}

function createProtocolError(backendName: string, protocols: readonly string[]): LockConfigError {
  return new LockConfigError(
    `${backendName}: url must begin with ${protocols.join('// or ')}//. Is a setting missing?`,
  );
}

/**
 * Returns the command timeout in milliseconds, 3000 by default.
 *
 * @throws LockConfigError if the value is outside the range of Node's timers.
 */
export function resolveTimeoutMs(backendName: string, commandTimeoutMs = 3_000): number {
  if (commandTimeoutMs >= 1 && commandTimeoutMs < 2 ** 31) return commandTimeoutMs;
  throw new LockConfigError(`${backendName}: commandTimeoutMs must be 1 or more milliseconds, not ${commandTimeoutMs}`);
}
