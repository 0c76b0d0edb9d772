import { LockConfigError } from '../../errors/lock-config.error.js';
import { getErrorDetails } from '../../utils/get-error-details.js';
import {
  BOOLEAN_RULE,
  isIntegerInRange,
  isObject,
  MISSING_SETTING_ADVICE,
  type OptionRule,
  type OptionRules,
  validateBackendOptions,
} from '../../utils/validate-options.js';
import { COMMAND_TIMEOUT_RULE, DEFAULT_COMMAND_TIMEOUT_MS, DRIFT_RATIO_RULE } from '../cas/utils/option-rules.js';
import type { SqlBackendOptions } from './sql-backend.options.js';
import type { PoolSettings } from './sql-pool.js';

/** Matches a URL with any protocol, or the path of a socket. The SQL clients ignore the protocol. */
const CONNECTION_STRING_PATTERN = /^\s*([a-z][\w+.-]*:\/\/|socket:|\/)/i;

/** The options of the drivers that set the size of a pool. */
const POOL_SIZE_OPTIONS = ['max', 'connectionLimit'];

/**
 * Creates the rules for the options that all SQL backends have.
 *
 * @param protocols The usual URL protocols of the backend, such as `'mysql://'`, for the error message.
 */
export function createSqlOptionRules(protocols: string, table: OptionRule): OptionRules<SqlBackendOptions<object>> {
  return {
    url: [
      `a URL that begins with ${protocols}`,
      (value) => typeof value === 'string' && CONNECTION_STRING_PATTERN.test(value),
      { advice: MISSING_SETTING_ADVICE },
    ],
    options: [
      'an object with the settings of a connection (not a client or a pool)',
      (value) => isObject(value) && !('query' in value),
    ],
    maxConnections: ['a whole number from 2', (value) => isIntegerInRange(value, 2)],
    table,
    createTable: BOOLEAN_RULE,
    commandTimeoutMs: COMMAND_TIMEOUT_RULE,
    driftRatio: DRIFT_RATIO_RULE,
  };
}

/**
 * Validates the options of an SQL backend, and applies the defaults.
 *
 * @throws LockConfigError if an option is invalid.
 */
export function resolvePoolSettings<DriverOptions extends object>(
  backendName: string,
  backendOptions: SqlBackendOptions<DriverOptions>,
  rules: OptionRules<SqlBackendOptions<DriverOptions>>,
): Omit<PoolSettings<DriverOptions>, 'createTableSql'> {
  const fail = (problem: string): never => {
    throw new LockConfigError(`${backendName}: ${problem}`);
  };
  validateBackendOptions(backendOptions, rules, backendName, 'url');
  const { url, options, maxConnections = 4, commandTimeoutMs = DEFAULT_COMMAND_TIMEOUT_MS } = backendOptions;
  const source = url ?? options;
  if (source === undefined || (url !== undefined && options !== undefined))
    return fail('set exactly one of url and options. Is a setting missing, such as DATABASE_URL?');
  if (options !== undefined) {
    const sizeOption = POOL_SIZE_OPTIONS.find((name) => Reflect.get(options, name) !== undefined);
    if (sizeOption !== undefined) fail(`options.${sizeOption} has no effect. Remove it, and set maxConnections`);
    const stream: unknown = Reflect.get(options, 'stream');
    if (stream !== undefined && typeof stream !== 'function')
      fail('options.stream must be a function that returns a new stream for each connection');
  }
  return { source, maxConnections, timeoutMs: commandTimeoutMs };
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
