import type { Cluster, ClusterOptions, Redis, RedisOptions } from 'ioredis';
import { LockConfigError } from '../../../errors/lock-config.error.js';
import { onAbort } from '../../../utils/abort.js';
import type { IoredisConnectionOptions } from '../redis.options.js';
import { ClusterDiscovery, type ClusterNodes } from './cluster-discovery.js';
import {
  formatAddress,
  type ConnectAttempt,
  type DriverClient,
  type ClientListeners,
  type RedisDriver,
  type ServerAddress,
  orderSeeds,
  parseAddress,
} from './redis-driver.interface.js';

/**
 * The cached import of ioredis. It is cached because a reconnect may happen between two tests, when Jest does not allow
 * an import.
 */
let ioredisImport: Promise<typeof Redis> | undefined;

/** Limits how long a closed connection keeps the process alive, in milliseconds. */
const DISCONNECT_TIMEOUT_MS = 10;
/** The longest delay of a timer, in milliseconds. It stands for "never" where ioredis needs a timeout. */
const MAX_TIMEOUT_MS = 2 ** 31 - 1;

/** The client options that this backend needs. They override the application's options. */
const OPTION_OVERRIDES: object = {
  lazyConnect: true,
  // Turn off automatic reconnects. `RedisConnectionPool` replaces a failed connection.
  retryStrategy: () => null,
  sentinelRetryStrategy: () => null,
  reconnectOnError: null,
  // Turn off all timeouts. `RedisConnector` and `ServerConnection` have their own.
  connectTimeout: 0,
  sentinelCommandTimeout: undefined,
  commandTimeout: undefined,
  socketTimeout: undefined,
  // Send TCP keep-alive probes, because a firewall may drop a connection that is idle for some minutes. By default,
  // the kernel would notice the dropped connection only after two hours.
  keepAlive: 10_000,
  disconnectTimeout: DISCONNECT_TIMEOUT_MS,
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

/** Makes a Cluster client connect to a discovered node as ioredis itself does: by its name, which TLS may need. */
const DISCOVERED_NODE_OPTIONS: Pick<ClusterOptions, 'useSRVRecords' | 'dnsLookup'> = {
  useSRVRecords: false,
  dnsLookup: (host, done) => done(null, host),
};

type Sentinels = NonNullable<RedisOptions['sentinels']>;

/** The private member of a client with which ioredis finds sentinels, and connects to them. */
interface ClientInternals {
  readonly connector?: {
    readonly sentinelIterator?: { readonly sentinels: Sentinels; add(sentinel: Sentinels[number]): boolean };
    connectToSentinel?: (address: unknown, options?: object) => Redis;
  };
}

/**
 * Creates the driver for ioredis. The package is imported only when a backend needs it, because applications that use
 * another client do not install ioredis.
 */
export function createIoredisDriver(connection: IoredisConnectionOptions): RedisDriver {
  if ('client' in connection && connection.client.isCluster) {
    return createClusterDriver(connection.client as Cluster);
  }
  loadIoredis().catch(() => undefined);
  /** The sentinel that has answered last, and those that it has reported. */
  let knownSentinels: Sentinels = [];
  return {
    isCluster: false,
    connectTimeoutMs: getConnectTimeoutMs(connection),
    findPrimaries: async () => ['the primary'],
    connect: async (_address, listeners, attempt) => {
      const redis = await createClient(connection, knownSentinels, attempt);
      const reported = collectReportedSentinels(redis);
      const client = await connect(redis, listeners, attempt.signal);
      knownSentinels = [...getSentinels(redis).slice(0, 1), ...reported];
      return client;
    },
  };
}

/** @throws LockConfigError if the package `ioredis` cannot be loaded. */
export function loadIoredis(): Promise<typeof Redis> {
  return (ioredisImport ??= importIoredis());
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
    const remedy = 'Run npm install ioredis, or set the option client to a client of the package redis.';
    throw new LockConfigError(`ioredis cannot be loaded. ${remedy} (${message})`, undefined, { cause });
  }
}

function getConnectTimeoutMs(connection: IoredisConnectionOptions): number | undefined {
  if ('options' in connection) return connection.options.connectTimeout;
  if ('client' in connection) return (connection.client as Redis).options?.connectTimeout;
  return Number(new URL(connection.url, 'redis://localhost').searchParams.get('connectTimeout')) || undefined;
}

async function createClient(
  connection: IoredisConnectionOptions,
  knownSentinels: Sentinels,
  attempt: ConnectAttempt,
): Promise<Redis> {
  if ('client' in connection) {
    const client = connection.client as Redis;
    const sentinels = selectSentinels(
      client.options,
      knownSentinels.length > 0 ? knownSentinels : getSentinels(client),
      attempt,
    );
    return assertNotMock(client.duplicate({ ...OPTION_OVERRIDES, ...sentinels }));
  }
  const Redis = await loadIoredis();
  if (typeof Redis !== 'function') throw createMockError();
  // Parse the URL into options first, because ioredis would give the query parameters of the URL precedence over
  // `OPTION_OVERRIDES`.
  const options = 'url' in connection ? parseUrl(Redis, connection.url) : connection.options;
  const allOptions = { ...options, ...OPTION_OVERRIDES, ...selectSentinels(options, knownSentinels, attempt) };
  return assertNotMock(new Redis(allOptions as RedisOptions & { replyMapping: 'legacy' }));
}

/** Returns the sentinels that a client was given or has ever discovered, first the one that has answered. */
function getSentinels(client: Redis): Sentinels {
  return (client as unknown as ClientInternals).connector?.sentinelIterator?.sentinels ?? [];
}

/** Returns a list that receives the sentinels of which the client is told while it connects. */
function collectReportedSentinels(client: Redis): Sentinels {
  const reported: Sentinels = [];
  const iterator = (client as unknown as ClientInternals).connector?.sentinelIterator;
  if (iterator === undefined) return reported;
  const add = iterator.add.bind(iterator);
  iterator.add = (sentinel) => {
    reported.push(sentinel);
    return add(sentinel);
  };
  return reported;
}

/**
 * Returns the option `sentinels` for an attempt. The configured ones come first, beginning with the one that has
 * answered last, because a remembered address may serve another primary of the same name by now.
 */
function selectSentinels(options: RedisOptions | undefined, known: Sentinels, attempt: ConnectAttempt): object {
  const configured = options?.sentinels;
  if (!configured?.length) return {};
  const toName = ({ host, port }: Sentinels[number] = {}): string => `${host}:${port}`;
  const preferred = configured.filter((sentinel) => toName(sentinel) === toName(known[0]));
  const byName = new Map([...preferred, ...configured, ...known].map((sentinel) => [toName(sentinel), sentinel]));
  const sentinels = [...byName.values()];
  const configuredCount = new Set(configured.map(toName)).size;
  return { sentinels: orderSeeds(sentinels.slice(0, configuredCount), sentinels.slice(configuredCount), attempt) };
}

/** Returns a client that was just created with `lazyConnect`. Only a real client then has the status `wait`. */
function assertNotMock<T extends Redis | Cluster>(client: T | undefined): T {
  if (client?.status !== 'wait' || typeof client.call !== 'function') throw createMockError();
  return client;
}

function createMockError(): LockConfigError {
  return new LockConfigError(
    'redis: ioredis is replaced by a mock, but RedisBackend needs a real server. In tests, use TestingBackend from ' +
      'nestjs-locked/testing, or MemoryBackend',
  );
}

function parseUrl(Client: typeof Redis, url: string): RedisOptions {
  // Pass the user name as an option too, because ioredis 4 ignores the user name in a URL.
  const username = decodeURIComponent(new URL(url, 'redis://localhost').username);
  return new Client(url, { lazyConnect: true, ...(username !== '' && { username }) }).options;
}

function createClusterDriver(client: Cluster): RedisDriver {
  /** The client of an arbitrary node. This client is duplicated to connect to other nodes. Set by `findPrimaries`. */
  let templateClient: Redis | undefined;
  const queryNodes = async (seed: string | undefined, signal: AbortSignal): Promise<ClusterNodes> => {
    const options: object = {
      lazyConnect: true,
      enableReadyCheck: false,
      shardedSubscribers: false,
      slotsRefreshTimeout: MAX_TIMEOUT_MS,
      clusterRetryStrategy: () => null,
      // ioredis 5 does not merge these options with those of the client.
      redisOptions: { ...client.options?.redisOptions, ...OPTION_OVERRIDES },
      ...(seed !== undefined && DISCOVERED_NODE_OPTIONS),
    };
    const cluster = assertNotMock(client.duplicate(seed === undefined ? [] : [parseAddress(seed)], options) as Cluster);
    onAbort(signal, () => cluster.disconnect());
    // ioredis queries the slots through a duplicate of a node's client, which `disconnect` does not close.
    cluster.on('+node', (node: Redis) => {
      node.duplicate = closeResultsOnAbort(node.duplicate.bind(node), signal) as Redis['duplicate'];
    });
    let lastError: Error | undefined;
    cluster.on('error', (error) => (lastError = error));
    try {
      await cluster.connect();
      const primaries = cluster.nodes('master');
      templateClient = primaries[0]?.duplicate() ?? templateClient;
      return { primaries: primaries.map(getAddress), replicas: cluster.nodes('slave').map(getAddress) };
    } catch (error) {
      throw lastError ?? error;
    } finally {
      cluster.disconnect();
    }
  };
  return {
    isCluster: true,
    connectTimeoutMs: client.options?.redisOptions?.connectTimeout,
    // A mock may have no method `nodes`. It is refused by `queryNodes`.
    findPrimaries: new ClusterDiscovery(queryNodes, () => client.nodes?.()?.map(getAddress) ?? []).findPrimaries,
    connect: async (address, listeners, { signal }) => {
      const { natMap, redisOptions } = client.options;
      const mappedAddress = typeof natMap === 'function' ? natMap(address) : natMap?.[address];
      return connect(
        templateClient!.duplicate({
          ...redisOptions,
          ...OPTION_OVERRIDES,
          ...(mappedAddress ?? parseAddress(address)),
        }),
        listeners,
        signal,
      );
    },
  };
}

function getAddress({ options }: Redis): string {
  return formatAddress(options as ServerAddress);
}

/** Wraps a function with which ioredis creates clients for its own use, so that they end with the attempt. */
function closeResultsOnAbort<A extends unknown[]>(create: (...args: A) => Redis, signal: AbortSignal) {
  return (...args: A): Redis => {
    const client = create(...args);
    client.on('connect', () => client.stream.unref());
    onAbort(signal, () => client.disconnect());
    return client;
  };
}

async function connect(redis: Redis, listeners: ClientListeners, signal: AbortSignal): Promise<DriverClient> {
  const { onError, onMessage } = listeners;
  signal.throwIfAborted();
  onAbort(signal, () => redis.disconnect());
  const { connector } = redis as unknown as ClientInternals;
  if (connector?.connectToSentinel !== undefined) {
    const connectToSentinel = closeResultsOnAbort(connector.connectToSentinel.bind(connector), signal);
    connector.connectToSentinel = (address, options) =>
      connectToSentinel(address, { ...options, disconnectTimeout: DISCONNECT_TIMEOUT_MS });
  }
  // An idle connection must not keep the process alive. While a request is in flight, its timeout does.
  redis.on('connect', () => redis.stream.unref());
  redis.on('error', onError);
  redis.on('end', () => onError(new Error('the connection was closed')));
  redis.on('message', onMessage);
  redis.on('smessage', onMessage);
  redis.on('moved', () => onError(new Error('another server has the hash slot now')));
  await redis.connect();
  // Without a ready check, ioredis 5 does not wait for the reply to its SELECT, and stays in database 0 if that fails.
  if (redis.options.db && !redis.options.enableReadyCheck) await redis.select(redis.options.db);
  // `call` accepts the arguments as one array, which is much faster than spreading 400 arguments.
  return { send: redis.call.bind(redis) as DriverClient['send'] };
}
