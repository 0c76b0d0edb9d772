import { type EventEmitter, setMaxListeners } from 'node:events';
import type { RedisClientType, RedisClusterType, RedisSentinelType } from 'redis';
import { LockConfigError } from '../../../errors/lock-config.error.js';
import { onAbort } from '../../../utils/abort.js';
import type { NodeRedisClient } from '../redis.options.js';
import { ClusterDiscovery, type ClusterNodes } from './cluster-discovery.js';
import {
  formatAddress,
  type DriverClient,
  type ClientListeners,
  type RedisDriver,
  type ServerAddress,
  parseAddress,
} from './redis-driver.interface.js';

/** Picks only the members that this file uses, because the compiler needs 30 seconds to compare the complete types. */
type ServerClient = Pick<
  RedisClientType,
  'options' | 'connect' | 'destroy' | 'isOpen' | 'sendCommand' | 'sSubscribe' | 'subscribe' | 'unref'
> &
  EventEmitter & { duplicate(options: object): ServerClient };
type ClusterClient = Pick<RedisClusterType, '_options' | 'masters' | 'replicas'> &
  EventEmitter & {
    connect(): Promise<unknown>;
    nodeClient(node: object): Promise<unknown>;
    duplicate(options: object): ClusterClient;
  };
type Options = Partial<ServerClient['options']>;
type CredentialsProvider = Options['credentialsProvider'];
/** The part of the driver that differs between a standalone server, Sentinel and a Cluster. */
type Connector = Pick<RedisDriver, 'connectTimeoutMs' | 'findPrimaries' | 'connect'>;

/** Creates the driver for the `redis` package (node-redis). */
export function createNodeRedisDriver(client: NodeRedisClient): RedisDriver {
  const isCluster = 'nodeClient' in client;
  let connector: Connector;
  if (isCluster) connector = createClusterConnector(client as unknown as ClusterClient);
  else if ('getMasterNode' in client) connector = createSentinelConnector(client as unknown as RedisSentinelType);
  else connector = createStandaloneConnector(client as unknown as ServerClient);
  return { isCluster, ...connector };
}

function createStandaloneConnector(client: ServerClient): Connector {
  return {
    connectTimeoutMs: client.options?.socket?.connectTimeout,
    findPrimaries: async () => ['the server'],
    connect: async (_address, listeners, { signal }) => {
      const copy = client.duplicate(getOptionOverrides(client.options, signal));
      return attachListeners(copy, copy.connect(), listeners, signal);
    },
  };
}

/**
 * A Sentinel client cannot be duplicated. So this connector reads the address of the primary from the application's
 * client, which must be connected.
 */
function createSentinelConnector(sentinel: RedisSentinelType): Connector {
  /** The Sentinel client's internal client for a primary. The internal client is duplicated to reuse its options. */
  let templateClient: ServerClient | undefined;
  return {
    // A Sentinel client does not expose its options.
    connectTimeoutMs: undefined,
    findPrimaries: async () => {
      const primary = sentinel.getMasterNode();
      if (primary !== undefined) return [formatAddress(primary)];
      throw new Error('the client of Sentinel has no connection to a primary. Call its connect() first');
    },
    connect: async (address, listeners, { signal }) => {
      // oxlint-disable-next-line no-underscore-dangle -- node-redis defines this name
      templateClient ??= (await sentinel._execute(false, async (client) => client)) as unknown as ServerClient;
      const copy = templateClient.duplicate(getOptionOverrides(templateClient.options, signal, parseAddress(address)));
      return attachListeners(copy, copy.connect(), listeners, signal, () => {
        const primary = sentinel.getMasterNode();
        return primary === undefined || formatAddress(primary) === address;
      });
    },
  };
}

function createClusterConnector(cluster: ClusterClient): Connector {
  if (!('_options' in (cluster as object))) {
    throw new LockConfigError(
      'RedisBackend: a Cluster client of redis before 5.1.1 does not expose its credentials. Update redis to 5.1.1 or later',
    );
  }
  const duplicate = (signal: AbortSignal, overrides: object = {}): ClusterClient => {
    // oxlint-disable-next-line no-underscore-dangle -- node-redis defines this name
    const { defaults = {} } = cluster._options;
    const options = {
      minimizeConnections: true,
      RESP: 2,
      clientSideCache: undefined,
      defaults: { ...defaults, ...getOptionOverrides(defaults as Options, signal) },
    };
    return cluster.duplicate({ ...options, ...overrides });
  };
  const toRootNode = (address: string): object => {
    // oxlint-disable-next-line no-underscore-dangle -- node-redis defines this name
    const { nodeAddressMap: map } = cluster._options;
    return { socket: (typeof map === 'function' ? map(address) : map?.[address]) ?? parseAddress(address) };
  };
  const queryNodes = async (seed: string | undefined, signal: AbortSignal): Promise<ClusterNodes> => {
    // With `useReplicas`, the client lists the replicas. It connects to none of them.
    const copy = duplicate(signal, { useReplicas: true, ...(seed !== undefined && { rootNodes: [toRootNode(seed)] }) });
    let lastError: Error | undefined;
    copy.on('error', (error: Error) => (lastError = error));
    await copy.connect().catch((error: Error) => {
      throw lastError ?? error;
    });
    return {
      primaries: copy.masters.map(({ address }) => address),
      replicas: copy.replicas.map(({ address }) => address),
    };
  };
  const getClientNodes = (): string[] => [...cluster.replicas, ...cluster.masters].map(({ address }) => address);
  return {
    // oxlint-disable-next-line no-underscore-dangle -- node-redis defines this name
    connectTimeoutMs: cluster._options.defaults?.socket?.connectTimeout,
    findPrimaries: new ClusterDiscovery(queryNodes, getClientNodes).findPrimaries,
    connect: async (address, listeners, { signal }) => {
      const node = { ...parseAddress(address), address, id: address, readonly: false };
      const connecting = duplicate(signal).nodeClient(node);
      return attachListeners((node as { client?: ServerClient }).client!, connecting, listeners, signal);
    },
  };
}

/**
 * Forwards the events of a client to the listeners, and resolves when the client is authenticated.
 *
 * @param isPrimary Checked before each command. The connection fails if the server is no longer the primary.
 */
async function attachListeners(
  client: ServerClient,
  connecting: Promise<unknown>,
  listeners: ClientListeners,
  signal: AbortSignal,
  isPrimary = () => true,
): Promise<DriverClient> {
  const { onError, onMessage } = listeners;
  const messageListener = (text: string, channel: string): void => onMessage(channel, text);
  const send: DriverClient['send'] = (command, args) => {
    if (!isPrimary()) onError(new Error('another server is the primary now'));
    if (!command.endsWith('subscribe')) return client.sendCommand([command, ...args.map(String)]);
    const channel = String(args[0]);
    const subscribing =
      command === 'subscribe'
        ? client.subscribe(channel, messageListener)
        : client.sSubscribe(channel, messageListener);
    // node-redis sends nothing for a channel that is already subscribed. So add a PING to force a round trip. The ACL
    // user might lack the permission for PING, but an error reply also completes the round trip.
    return Promise.all([subscribing, client.sendCommand(['PING']).catch(() => undefined)]);
  };
  onAbort(signal, () => client.isOpen && client.destroy());
  // An idle connection must not keep the process alive. While a request is in flight, its timeout does.
  client.on('connect', () => client.unref());
  client.on('error', onError);
  client.on('sharded-channel-moved', () => onError(new Error('another server has the hash slot now')));
  await connecting;
  return { send };
}

/**
 * Returns the client options that this backend needs, with the application's current credentials. The returned options
 * override those of the application.
 */
function getOptionOverrides(options: Options, signal: AbortSignal, address?: ServerAddress): object {
  setMaxListeners(0, signal);
  const { url, password = '', socket, credentialsProvider } = options;
  // node-redis creates a credentials provider from the URL. That provider is stale if the password was changed later.
  const hasPasswordChanged = url !== undefined && decodeURIComponent(new URL(url).password) !== password;
  return {
    // Drop the URL. Its parts are already in the other options, and its credentials may be stale.
    url: undefined,
    credentialsProvider: hasPasswordChanged ? undefined : toOneShotProvider(credentialsProvider),
    // Turn off reconnects and timeouts. `RedisConnectionPool` replaces a connection that fails or times out.
    socket: {
      ...socket,
      connectTimeout: 0,
      socketTimeout: undefined,
      reconnectStrategy: false,
      // A client cannot close a socket that is still connecting, but the signal of the socket can.
      signal,
      ...address,
    },
    RESP: 2,
    commandsQueueMaxLength: undefined,
    commandOptions: undefined,
    clientSideCache: undefined,
    emitInvalidate: false,
    maintNotifications: 'disabled',
    pingInterval: 0,
  };
}

/**
 * Converts a streaming credentials provider into one that is read once for each login. With a streaming provider, even
 * a client that has failed keeps listening for new credentials. The client also logs in again when they change, which
 * the server rejects on a Pub/Sub connection.
 */
function toOneShotProvider(provider: CredentialsProvider): CredentialsProvider {
  if (provider?.type !== 'streaming-credentials-provider') return provider;
  const credentials = async () => {
    const [current, subscription] = await provider.subscribe({ onNext: () => undefined, onError: () => undefined });
    subscription.dispose();
    return current;
  };
  return { type: 'async-credentials-provider', credentials };
}
