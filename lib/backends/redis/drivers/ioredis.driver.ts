import type { Cluster, Redis, RedisOptions } from 'ioredis';
import { LockConfigError } from '../../../errors/lock-config.error.js';
import type { IoredisConnection } from '../redis.options.js';
import {
  addressOf,
  type Client,
  type ClientListeners,
  type Driver,
  type Server,
  serverOf,
} from './redis-driver.interface.js';

/** Kept, because jest refuses an import between two tests. */
let loaded: Promise<typeof Redis> | undefined;

/**
 * What locks use of ioredis. The package is loaded with the first backend, because applications with another client do
 * not install it.
 */
export function ioredisDriver(connection: IoredisConnection, timeoutMs: number): Driver {
  if ('client' in connection && connection.client.isCluster) {
    return clusterDriver(connection.client as Cluster, timeoutMs);
  }
  loaded ??= load();
  loaded.catch(() => undefined);
  return {
    cluster: false,
    writesAtOnce: true,
    primaries: async () => ['the primary'],
    connect: async (_address, listeners) => connect(await duplicate(connection, reliable(timeoutMs)), listeners),
  };
}

async function load(): Promise<typeof Redis> {
  // In a `try` block, because esbuild does not demand the package then.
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

async function duplicate(connection: IoredisConnection, own: object): Promise<Redis> {
  if ('client' in connection) return (connection.client as Redis).duplicate(own);
  const Redis = await loaded!;
  // Through the parsed options, because ioredis prefers those in the query of a URL to ours.
  const options = 'url' in connection ? parseUrl(Redis, connection.url) : connection.options;
  return new Redis({ ...options, ...own } as RedisOptions & { replyMapping: 'legacy' });
}

function parseUrl(Client: typeof Redis, url: string): RedisOptions {
  // The user is also passed as an option, because ioredis 4 ignores the one in a URL.
  const username = decodeURIComponent(new URL(url).username);
  return new Client(url, { lazyConnect: true, ...(username !== '' && { username }) }).options;
}

function clusterDriver(client: Cluster, timeoutMs: number): Driver {
  const own = reliable(timeoutMs);
  /** Any client of a node, for its options. */
  let template: Redis | undefined;
  return {
    cluster: true,
    writesAtOnce: true,
    primaries: async () => {
      const options = {
        lazyConnect: true,
        enableReadyCheck: false,
        shardedSubscribers: false,
        slotsRefreshTimeout: timeoutMs,
        clusterRetryStrategy: () => null,
        redisOptions: own,
      };
      const cluster = client.duplicate([], options) as Cluster;
      let reason: Error | undefined;
      cluster.on('error', (error) => (reason = error));
      try {
        await cluster.connect();
        const nodes = cluster.nodes('master');
        [template] = nodes;
        return nodes.map(({ options }) => addressOf(options as Server));
      } catch (error) {
        throw reason ?? error;
      } finally {
        cluster.disconnect();
      }
    },
    connect: async (address, listeners) => {
      const { natMap, redisOptions } = client.options;
      const mapped = typeof natMap === 'function' ? natMap(address) : natMap?.[address];
      return connect(template!.duplicate({ ...redisOptions, ...own, ...(mapped ?? serverOf(address)) }), listeners);
    },
  };
}

async function connect(redis: Redis, { connected, failed, message }: ClientListeners): Promise<void> {
  const client: Client = {
    // With 400 arguments, one list is much faster than the arguments one by one.
    send: redis.call.bind(redis) as Client['send'],
    end: () => redis.disconnect(),
  };
  redis.on('connect', () => {
    // Lets the process end although the connection is open. While an answer is due, a timer keeps it alive.
    redis.stream.unref();
    connected(client);
  });
  redis.on('error', failed);
  redis.on('end', () => failed(new Error('the connection was closed')));
  redis.on('message', message);
  redis.on('smessage', message);
  redis.on('moved', () => failed(new Error('another server has the hash slot now')));
  await redis.connect();
}

/** Options for locks, whatever those of the application are. */
function reliable(timeoutMs: number): object {
  return {
    lazyConnect: true,
    // A client connects once. `Connection` replaces it.
    retryStrategy: () => null,
    sentinelRetryStrategy: () => null,
    reconnectOnError: null,
    connectTimeout: timeoutMs,
    sentinelCommandTimeout: timeoutMs,
    // `Connection` limits the time for answers.
    commandTimeout: undefined,
    socketTimeout: undefined,
    // A firewall may forget a connection that is idle for minutes. By default, the kernel notices that after two hours.
    keepAlive: 10_000,
    // How long a connection that was given up keeps the process alive.
    disconnectTimeout: 10,
    // How long it pauses while the server loads its data. By default it trusts the estimate of the server, and keeps
    // the process alive meanwhile.
    maxLoadingRetryTime: 250,
    // Locks need the primary, also where the client of the application reads from a replica of Sentinel.
    role: 'master',
    failoverDetector: true,
    keyPrefix: '',
    enableAutoPipelining: false,
    enableOfflineQueue: true,
    stringNumbers: false,
    // ioredis 6: replies as ioredis 5 gives them.
    replyMapping: 'legacy',
  };
}
