import type { Cluster, Redis, RedisOptions } from 'ioredis';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { assertKnownOptions } from '../../core/utils/validate-options.js';

/** How to connect to the server. A given client is duplicated, and not itself used, changed or closed. */
export type RedisConnection =
  | IoredisConnection
  /**
   * A client of the package `redis`: of `createClient`, `createSentinel` or `createCluster`. That of `createSentinel`
   * cannot be duplicated. It has to be connected, and is asked for the primary.
   */
  | { readonly client: NodeRedisClient };

/**
 * A client of the package `redis`. Describes only what `createClient`, `createSentinel` and `createCluster` have in
 * common, so that the types of the package are not needed.
 */
export interface NodeRedisClient {
  readonly isOpen: boolean;
  connect(): Promise<unknown>;
  sendCommand(...args: never[]): Promise<unknown>;
  destroy(): unknown;
}

export type IoredisConnection =
  /** Such as `redis://user:password@host:6379/0`, or `rediss://` for TLS. */
  | { readonly url: string }
  /** Options as for `new Redis(options)` of ioredis, also for Sentinel. */
  | { readonly options: RedisOptions }
  /** A client of ioredis, also for a Cluster. */
  | { readonly client: Redis | Cluster };

export type RedisBackendOptions = RedisConnection & {
  /** Prefix of all keys and channels. Applications that share locks need the same prefix. Default: `'lock'`. */
  readonly prefix?: string | undefined;
  /**
   * How long a connection may be silent while an answer is due, in milliseconds, 10 to 60 000. Then it is replaced.
   * Default: 1000.
   */
  readonly commandTimeoutMs?: number | undefined;
  /**
   * Called with settings of the server that may cost locks, such as a `maxmemory-policy` that evicts keys. Default: a
   * process warning.
   */
  readonly onWarning?: ((warning: string) => void) | undefined;
};

const NAMES = { url: true, options: true, client: true, prefix: true, commandTimeoutMs: true, onWarning: true };

/**
 * Returns the options with all defaults. `prefix` begins with the `keyPrefix` of ioredis.
 *
 * @throws LockConfigError without any part of a URL, because it may contain a password.
 */
export function readOptions(options: RedisBackendOptions) {
  assertKnownOptions(options ?? {}, NAMES);
  const connection = readConnection(options ?? {});
  const { prefix = 'lock', commandTimeoutMs = 1_000 } = options;
  if (typeof prefix !== 'string' || /[{}]/.test(prefix)) {
    throw new LockConfigError('prefix must be a string without braces, because braces select the hash slot');
  }
  if (!(commandTimeoutMs >= 10 && commandTimeoutMs <= 60_000)) {
    throw new LockConfigError('commandTimeoutMs must be a number of milliseconds from 10 to 60000');
  }
  const onWarning = options.onWarning ?? ((warning) => process.emitWarning(warning, 'RedisLockWarning'));
  return { connection, prefix: `${keyPrefixOf(connection)}${prefix}`, commandTimeoutMs, onWarning };
}

function readConnection(options: Partial<Record<'url' | 'options' | 'client', unknown>>): RedisConnection {
  const named = (['url', 'options', 'client'] as const).filter((each) => each in options);
  const [way, ...others] = named.filter((each) => options[each] !== undefined);
  // Without a value, ioredis would connect to localhost.
  if (way === undefined && named[0] !== undefined)
    throw new LockConfigError(`RedisBackend: ${named[0]} is undefined. Is a setting missing, such as REDIS_URL?`);
  if (way === undefined || others.length > 0)
    throw new LockConfigError('RedisBackend needs exactly one of url, options and client');
  const given = options[way];
  if (way === 'url' && !isRedisUrl(given)) {
    throw new LockConfigError(
      'RedisBackend: url must look like redis://user:password@host:6379/0, or rediss://, with special characters encoded (# is %23)',
    );
  }
  if (way === 'options' && (typeof given !== 'object' || given === null)) {
    throw new LockConfigError('RedisBackend: options must be an object, as for new Redis(options)');
  }
  if (way === 'client' && isNodeRedis4(given ?? {})) {
    throw new LockConfigError(
      'RedisBackend: client is one of redis 4 or older. Update redis to 5 or later, or install ioredis and set url in place ' +
        'of client',
    );
  }
  if (way === 'client' && !isIoredis(given ?? {}) && !isNodeRedis(given ?? {})) {
    throw new LockConfigError(
      'RedisBackend: client must be a Redis or a Cluster of ioredis, or a client of redis 5 or later, and no pool',
    );
  }
  return { [way]: given } as unknown as RedisConnection;
}

function keyPrefixOf(connection: RedisConnection): string {
  // ioredis reads its options from the query of a URL.
  if ('url' in connection) return new URL(connection.url).searchParams.get('keyPrefix') ?? '';
  if ('options' in connection) return connection.options.keyPrefix ?? '';
  return isIoredis(connection.client) ? (connection.client.options.keyPrefix ?? '') : '';
}

export function isIoredis(client: object): client is Redis | Cluster {
  const { duplicate, defineCommand } = client as Partial<Redis>;
  return typeof duplicate === 'function' && typeof defineCommand === 'function';
}

/** Whether the value is a client of redis 5 or later. A pool is none, because it cannot be duplicated. */
function isNodeRedis(value: object): value is NodeRedisClient {
  const { connect, destroy, sendCommand, duplicate } = value as Partial<Record<string, unknown>>;
  const isClient = [connect, destroy, sendCommand].every((method) => typeof method === 'function');
  return isClient && (typeof duplicate === 'function' || 'getMasterNode' in value);
}

/** Returns whether the value is a client of redis 4 or older, which cannot be ended with `destroy`. */
function isNodeRedis4(value: object): boolean {
  const { duplicate, sendCommand, destroy } = value as Partial<Record<string, unknown>>;
  return typeof duplicate === 'function' && typeof sendCommand === 'function' && !destroy && !isIoredis(value);
}

/**
 * Strict, because ioredis takes a part of a password with a `/` for a host name, and host names are in error messages.
 */
function isRedisUrl(url: unknown): boolean {
  if (typeof url !== 'string') return false;
  try {
    const { protocol, username, password, hostname, pathname, hash } = new URL(url);
    decodeURIComponent(username + password);
    return ['redis:', 'rediss:'].includes(protocol) && hostname !== '' && /^(\/\d*)?$/.test(pathname) && hash === '';
  } catch {
    return false;
  }
}
