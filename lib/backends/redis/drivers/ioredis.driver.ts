import type { Cluster, Redis, RedisOptions } from 'ioredis';
import { LockConfigError } from '../../../errors/lock-config.error.js';
import type { IoredisConnection } from '../redis.options.js';
import {
  formatAddress,
  type DriverClient,
  type ClientListeners,
  type RedisDriver,
  type ServerAddress,
  parseAddress,
} from './redis-driver.interface.js';

/**
 * The cached import of ioredis. It is cached because a reconnect may happen between two tests, when Jest does not allow
 * an import.
 */
let ioredisImport: Promise<typeof Redis> | undefined;

/**
 * Creates the driver for ioredis. The package is imported only when a backend needs it, because applications that use
 * another client do not install ioredis.
 */
export function createIoredisDriver(connection: IoredisConnection, timeoutMs: number): RedisDriver {
  if ('client' in connection && connection.client.isCluster) {
    return createClusterDriver(connection.client as Cluster, timeoutMs);
  }
  ioredisImport ??= importIoredis();
  ioredisImport.catch(() => undefined);
  return {
    isCluster: false,
    writesSynchronously: true,
    findPrimaries: async () => ['the primary'],
    connect: async (_address, listeners) =>
      connect(await createClient(connection, getOptionOverrides(timeoutMs)), listeners),
  };
}

async function importIoredis(): Promise<typeof Redis> {
  // With the import inside a `try` block, esbuild treats the package as optional.
  try {
    const exported: { readonly Redis?: unknown; readonly default?: unknown } = await import(
      /* webpackMode: "eager" */ 'ioredis'
    );
    // Versions before 5.3 have only the default export.
    return (exported.Redis ?? exported.default) as typeof Redis;
  } catch (cause) {
    const { message } = cause as Error;
    throw new LockConfigError(`ioredis cannot be loaded. Run npm install ioredis. (${message})`, undefined, { cause });
  }
}

async function createClient(connection: IoredisConnection, overrides: object): Promise<Redis> {
  if ('client' in connection) return (connection.client as Redis).duplicate(overrides);
  const Redis = await ioredisImport!;
  // Parse the URL into options first, because ioredis would give the query parameters of the URL precedence over
  // `overrides`.
  const options = 'url' in connection ? parseUrl(Redis, connection.url) : connection.options;
  return new Redis({ ...options, ...overrides } as RedisOptions & { replyMapping: 'legacy' });
}

function parseUrl(Client: typeof Redis, url: string): RedisOptions {
  // Pass the user name as an option too, because ioredis 4 ignores the user name in a URL.
  const username = decodeURIComponent(new URL(url).username);
  return new Client(url, { lazyConnect: true, ...(username !== '' && { username }) }).options;
}

function createClusterDriver(client: Cluster, timeoutMs: number): RedisDriver {
  const overrides = getOptionOverrides(timeoutMs);
  /** The client of an arbitrary node. This client is duplicated to connect to other nodes. Set by `findPrimaries`. */
  let templateClient: Redis | undefined;
  return {
    isCluster: true,
    writesSynchronously: true,
    findPrimaries: async () => {
      const options = {
        lazyConnect: true,
        enableReadyCheck: false,
        shardedSubscribers: false,
        slotsRefreshTimeout: timeoutMs,
        clusterRetryStrategy: () => null,
        redisOptions: overrides,
      };
      const cluster = client.duplicate([], options) as Cluster;
      let lastError: Error | undefined;
      cluster.on('error', (error) => (lastError = error));
      try {
        await cluster.connect();
        const nodes = cluster.nodes('master');
        [templateClient] = nodes;
        return nodes.map(({ options }) => formatAddress(options as ServerAddress));
      } catch (error) {
        throw lastError ?? error;
      } finally {
        cluster.disconnect();
      }
    },
    connect: async (address, listeners) => {
      const { natMap, redisOptions } = client.options;
      const mappedAddress = typeof natMap === 'function' ? natMap(address) : natMap?.[address];
      return connect(
        templateClient!.duplicate({ ...redisOptions, ...overrides, ...(mappedAddress ?? parseAddress(address)) }),
        listeners,
      );
    },
  };
}

async function connect(redis: Redis, { onConnected, onError, onMessage }: ClientListeners): Promise<void> {
  const client: DriverClient = {
    // `call` accepts the arguments as one array, which is much faster than spreading 400 arguments.
    send: redis.call.bind(redis) as DriverClient['send'],
    disconnect: () => redis.disconnect(),
  };
  redis.on('connect', () => {
    // An idle connection must not keep the process alive. While a request is in flight, the response timer keeps the
    // process alive.
    redis.stream.unref();
    onConnected(client);
  });
  redis.on('error', onError);
  redis.on('end', () => onError(new Error('the connection was closed')));
  redis.on('message', onMessage);
  redis.on('smessage', onMessage);
  redis.on('moved', () => onError(new Error('another server has the hash slot now')));
  await redis.connect();
}

/** Returns the client options that this backend needs. They override the application's options. */
function getOptionOverrides(timeoutMs: number): object {
  return {
    lazyConnect: true,
    // Turn off automatic reconnects. `RedisConnectionPool` replaces a failed connection.
    retryStrategy: () => null,
    sentinelRetryStrategy: () => null,
    reconnectOnError: null,
    connectTimeout: timeoutMs,
    sentinelCommandTimeout: timeoutMs,
    // `ServerConnection` has its own response timeout.
    commandTimeout: undefined,
    socketTimeout: undefined,
    // Send TCP keep-alive probes, because a firewall may drop a connection that is idle for some minutes. By default,
    // the kernel would notice the dropped connection only after two hours.
    keepAlive: 10_000,
    // Limits how long a closed connection keeps the process alive, in milliseconds.
    disconnectTimeout: 10,
    // Limits the delay between ready checks while the server loads its data, in milliseconds. By default, ioredis waits
    // as long as the server estimates, and keeps the process alive during that time.
    maxLoadingRetryTime: 250,
    // Locks need the primary, even if the application's Sentinel client reads from a replica.
    role: 'master',
    failoverDetector: true,
    keyPrefix: '',
    enableAutoPipelining: false,
    enableOfflineQueue: true,
    stringNumbers: false,
    // Makes ioredis 6 return replies in the format of ioredis 5.
    replyMapping: 'legacy',
  };
}
