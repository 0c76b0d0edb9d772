import type { EventEmitter } from 'node:events';
import type { RedisClientType, RedisClusterType, RedisSentinelType } from 'redis';
import { LockConfigError } from '../../../errors/lock-config.error.js';
import type { NodeRedisClient } from '../redis.options.js';
import {
  formatAddress,
  type DriverClient,
  type ClientListeners,
  type RedisDriver,
  parseAddress,
} from './redis-driver.interface.js';

/** Picks only the members that this file uses, because the compiler needs 30 seconds to compare the complete types. */
type ServerClient = Pick<
  RedisClientType,
  'options' | 'connect' | 'destroy' | 'isOpen' | 'sendCommand' | 'sSubscribe' | 'subscribe' | 'unref'
> &
  EventEmitter & { duplicate(options: object): ServerClient };
type ClusterClient = Pick<RedisClusterType, '_options' | 'masters'> &
  EventEmitter & {
    connect(): Promise<unknown>;
    nodeClient(node: object): Promise<unknown>;
    duplicate(options: object): ClusterClient;
  };
type Options = Partial<ServerClient['options']>;
type CredentialsProvider = Options['credentialsProvider'];
/** The part of the driver that differs between a standalone server, Sentinel and a Cluster. */
type Connector = Pick<RedisDriver, 'findPrimaries' | 'connect'>;

/** Creates the driver for the `redis` package (node-redis). */
export function createNodeRedisDriver(client: NodeRedisClient, timeoutMs: number): RedisDriver {
  const isCluster = 'nodeClient' in client;
  let connector: Connector;
  if (isCluster) connector = createClusterConnector(client as unknown as ClusterClient, timeoutMs);
  else if ('getMasterNode' in client)
    connector = createSentinelConnector(client as unknown as RedisSentinelType, timeoutMs);
  else connector = createStandaloneConnector(client as unknown as ServerClient, timeoutMs);
  // node-redis buffers commands, and writes them in a later turn of the event loop.
  return { isCluster, writesSynchronously: false, ...connector };
}

function createStandaloneConnector(client: ServerClient, timeoutMs: number): Connector {
  return {
    findPrimaries: async () => ['the server'],
    connect: async (_address, listeners) => {
      const copy = client.duplicate(getOptionOverrides(client.options, timeoutMs));
      return attachListeners(copy, copy.connect(), listeners);
    },
  };
}

/**
 * A Sentinel client cannot be duplicated. So this connector reads the address of the primary from the application's
 * client, which must be connected.
 */
function createSentinelConnector(sentinel: RedisSentinelType, timeoutMs: number): Connector {
  /** The Sentinel client's internal client for a primary. The internal client is duplicated to reuse its options. */
  let templateClient: ServerClient | undefined;
  return {
    findPrimaries: async () => {
      const primary = sentinel.getMasterNode();
      if (primary !== undefined) return [formatAddress(primary)];
      throw new Error('the client of Sentinel has no connection to a primary. Call its connect() first');
    },
    connect: async (address, listeners) => {
      // oxlint-disable-next-line no-underscore-dangle -- node-redis defines this name
      templateClient ??= (await sentinel._execute(false, async (client) => client)) as unknown as ServerClient;
      const copy = templateClient.duplicate(
        getOptionOverrides(templateClient.options, timeoutMs, parseAddress(address)),
      );
      return attachListeners(copy, copy.connect(), listeners, () => {
        const primary = sentinel.getMasterNode();
        return primary === undefined || formatAddress(primary) === address;
      });
    },
  };
}

function createClusterConnector(cluster: ClusterClient, timeoutMs: number): Connector {
  if (!('_options' in (cluster as object))) {
    throw new LockConfigError(
      'RedisBackend: a Cluster client of redis before 5.1.1 does not expose its credentials. Update redis to 5.1.1 or later',
    );
  }
  const duplicate = (socket?: object): ClusterClient => {
    // oxlint-disable-next-line no-underscore-dangle -- node-redis defines this name
    const { defaults = {} } = cluster._options;
    const options = {
      minimizeConnections: true,
      RESP: 2,
      clientSideCache: undefined,
      defaults: { ...defaults, ...getOptionOverrides(defaults as Options, timeoutMs, socket) },
    };
    return cluster.duplicate(options);
  };
  return {
    findPrimaries: async () => {
      // A socket timeout is safe here: these connections only fetch the topology, so they are idle only if a server
      // hangs.
      const copy = duplicate({ socketTimeout: timeoutMs });
      let lastError: Error | undefined;
      copy.on('error', (error: Error) => (lastError = error));
      await copy.connect().catch((error: Error) => {
        throw lastError ?? error;
      });
      return copy.masters.map(({ address }) => address);
    },
    connect: async (address, listeners) => {
      const node = { ...parseAddress(address), address, id: address, readonly: false };
      const connecting = duplicate().nodeClient(node);
      return attachListeners((node as { client?: ServerClient }).client!, connecting, listeners);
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
  isPrimary = () => true,
): Promise<void> {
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
  client.on('connect', () => {
    // An idle connection must not keep the process alive. While a request is in flight, the response timer keeps the
    // process alive.
    client.unref();
    listeners.onConnected({ send, disconnect: () => client.isOpen && client.destroy() });
  });
  client.on('error', onError);
  client.on('sharded-channel-moved', () => onError(new Error('another server has the hash slot now')));
  await connecting;
}

/**
 * Returns the client options that this backend needs, with the application's current credentials. The returned options
 * override those of the application.
 */
function getOptionOverrides(options: Options, timeoutMs: number, socketOverrides?: object): object {
  const { url, password = '', socket, credentialsProvider } = options;
  // node-redis creates a credentials provider from the URL. That provider is stale if the password was changed later.
  const hasPasswordChanged = url !== undefined && decodeURIComponent(new URL(url).password) !== password;
  return {
    // Drop the URL. Its parts are already in the other options, and its credentials may be stale.
    url: undefined,
    credentialsProvider: hasPasswordChanged ? undefined : toOneShotProvider(credentialsProvider),
    // Turn off reconnects and the socket timeout. `RedisConnectionPool` replaces a connection that fails or times out.
    socket: {
      ...socket,
      connectTimeout: timeoutMs,
      socketTimeout: undefined,
      reconnectStrategy: false,
      ...socketOverrides,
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
