import { assertKnownOptions, isIntegerInRange } from '../../../core/utils/validate-options.js';
import { LockConfigError } from '../../../errors/lock-config.error.js';
import type { SqlBackendOptions } from '../sql-backend.options.js';
import { getErrorDetails } from './classify-error.js';
import type { PoolSettings } from './sql-pool.js';

const SQL_OPTION_NAMES = {
  url: true,
  options: true,
  maxConnections: true,
  table: true,
  createTable: true,
  commandTimeoutMs: true,
  driftRatio: true,
} as const;

/** Matches a URL with any protocol, or the path of a socket. The SQL clients ignore the protocol. */
const CONNECTION_STRING_PATTERN = /^\s*([a-z][\w+.-]*:\/\/|socket:|\/)/i;

/** The options of the drivers that set the size of a pool. */
const POOL_SIZE_OPTIONS = ['max', 'connectionLimit'];

/**
 * Validates the options of an SQL backend, and applies the defaults.
 *
 * @param protocols The usual URL protocols of the backend, such as `'mysql:'`, for the error message.
 * @param ownOptions The options that only this backend has.
 * @throws LockConfigError if an option is invalid.
 */
export function resolvePoolSettings<DriverOptions extends object>(
  backendName: string,
  backendOptions: SqlBackendOptions<DriverOptions>,
  protocols: readonly string[],
  ownOptions: Readonly<Record<string, true>> = {},
): Omit<PoolSettings<DriverOptions>, 'createTableSql'> {
  const fail = (problem: string): never => {
    throw new LockConfigError(`${backendName}: ${problem}`);
  };
  if (Reflect.get(backendOptions, 'pool') !== undefined)
    fail("the backend opens its own connections. Replace pool with url, or pass the pool's settings as options");
  assertKnownOptions(backendOptions, { ...SQL_OPTION_NAMES, ...ownOptions });
  const { url, options, maxConnections = 4, createTable = false, commandTimeoutMs } = backendOptions;
  const source = url ?? options;
  if (source === undefined || (url !== undefined && options !== undefined))
    return fail('set exactly one of url and options. Is a setting missing, such as DATABASE_URL?');
  if (url !== undefined && !CONNECTION_STRING_PATTERN.test(url)) throw createProtocolError(backendName, protocols);
  if (options !== undefined) {
    if (typeof options !== 'object' || options === null || 'query' in options)
      fail('options must be an object with the settings of a connection, and not a client or a pool');
    const sizeOption = POOL_SIZE_OPTIONS.find((name) => Reflect.get(options, name) !== undefined);
    if (sizeOption !== undefined) fail(`options.${sizeOption} has no effect. Remove it, and set maxConnections`);
    const stream: unknown = Reflect.get(options, 'stream');
    if (stream !== undefined && typeof stream !== 'function')
      fail('options.stream must be a function that returns a new stream for each connection');
  }
  if (!isIntegerInRange(maxConnections, 2)) fail('maxConnections must be a whole number from 2');
  if (typeof createTable !== 'boolean') fail('createTable must be true or false');
  return { source, maxConnections, timeoutMs: resolveTimeoutMs(backendName, commandTimeoutMs) };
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
