import type { Duplex } from 'node:stream';
import mysql, { type Connection, type ConnectionOptions } from 'mysql2';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { getErrorDetails } from '../../utils/get-error-details.js';
import { requestsTls } from '../sql/requests-tls.js';
import { parseWithClient } from '../sql/resolve-options.js';
import type { MysqlConnectionOptions } from './mysql.options.js';

/** TCP keep-alive prevents a firewall from dropping idle connections. */
const DEFAULT_OPTIONS: ConnectionOptions = { enableKeepAlive: true, keepAliveInitialDelay: 10_000 };

/** Overrides the settings in the URL or the options that would change the format of statements or results. */
const FIXED_OPTIONS = {
  queryFormat: undefined,
  namedPlaceholders: false,
  typeCast: true,
  rowsAsArray: false,
  nestTables: false,
  // `SqlPool` has its own timeout, which does not count the time in which the event loop is blocked.
  connectTimeout: 0,
};

/** The constructor accepts parsed settings, unlike `createConnection`. It is missing from the types of mysql2. */
const { Connection: DriverConnection } = mysql as unknown as {
  readonly Connection: new (options: { readonly config: ConnectionOptions }) => Connection;
};

/** The settings of the backend's connections. */
export interface ConnectionSettings {
  /** The settings as `mysql2` has parsed them. */
  readonly config: ConnectionOptions;
  readonly password: MysqlConnectionOptions['password'];
}

/**
 * Parses the URL or the options. This happens only once, because `mysql2` prints a warning for each unknown parameter.
 *
 * @throws LockConfigError if `mysql2` rejects them, or would ignore the URL's demand for TLS.
 */
export function parseSettings(source: MysqlConnectionOptions | string): ConnectionSettings {
  const { password, ...options }: MysqlConnectionOptions = typeof source === 'string' ? { uri: source } : source;
  const config = parseOptions({ ...DEFAULT_OPTIONS, ...options });
  if (options.uri !== undefined && requestsTls(options.uri) && !config.ssl) {
    throw new LockConfigError(
      'MysqlBackend: url demands TLS with a setting that mysql2 ignores. Replace it with ' +
        'ssl={"verifyIdentity":true}, or set options with ssl in place of url',
    );
  }
  return { config: Object.assign(config, FIXED_OPTIONS), password };
}

/** Starts to connect. The socket does not keep the process alive, and is closed when the signal aborts. */
export async function createConnection(
  { config, password }: ConnectionSettings,
  signal: AbortSignal,
): Promise<Connection> {
  const text = typeof password === 'function' ? await password() : password;
  signal.throwIfAborted();
  const copy = Object.assign(Object.create(Object.getPrototypeOf(config)), config, text ? { password: text } : {});
  // Each error also fails the statement that it affects.
  const connection = new DriverConnection({ config: copy }).on('error', () => undefined);
  const socket = getSocket(connection);
  socket.unref?.();
  // Node forgets `unref` when it tries another address of the host, such as 127.0.0.1 after ::1 for `localhost`.
  socket.once('connect', () => socket.unref?.());
  signal.addEventListener('abort', () => destroyConnection(connection));
  return connection;
}

/** Closes the socket without waiting for the server, which `mysql2` would do. */
export function destroyConnection(connection: Connection): void {
  connection.end(() => undefined);
  getSocket(connection).destroy();
}

function parseOptions(options: ConnectionOptions): ConnectionOptions {
  const parse = (): ConnectionOptions => {
    // A pool parses its options at once, and connects only when it is used.
    const pool = mysql.createPool(options);
    pool.end();
    return (pool.config as { readonly connectionConfig: ConnectionOptions }).connectionConfig;
  };
  if (options.uri !== undefined) return parseWithClient('MysqlBackend', parse);
  try {
    return parse();
  } catch (error) {
    throw new LockConfigError(`MysqlBackend: options is invalid (${getErrorDetails(error).message})`);
  }
}

/** The `stream` property is missing from the types of mysql2. A custom stream may not be a socket. */
function getSocket(connection: Connection): Duplex & { unref?(): unknown } {
  return (connection as Connection & { readonly stream: Duplex }).stream;
}
