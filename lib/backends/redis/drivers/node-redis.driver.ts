import type { EventEmitter } from 'node:events';
import type { RedisClientType, RedisClusterType, RedisSentinelType } from 'redis';
import { LockConfigError } from '../../../errors/lock-config.error.js';
import type { NodeRedisClient } from '../redis.options.js';
import { addressOf, type Client, type ClientListeners, type Driver, serverOf } from './redis-driver.interface.js';

/** Only what is used here, because the compiler needs half a minute to compare the complete types. */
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
type Credentials = Options['credentialsProvider'];
type Found = Pick<Driver, 'primaries' | 'connect'>;

/** What locks use of the package `redis`. */
export function nodeRedisDriver(client: NodeRedisClient, timeoutMs: number): Driver {
  const cluster = 'nodeClient' in client;
  let found: Found;
  if (cluster) found = clusterDriver(client as unknown as ClusterClient, timeoutMs);
  else if ('getMasterNode' in client) found = sentinelDriver(client as unknown as RedisSentinelType, timeoutMs);
  else found = serverDriver(client as unknown as ServerClient, timeoutMs);
  // The client writes in a later turn of the event loop.
  return { cluster, writesAtOnce: false, ...found };
}

function serverDriver(client: ServerClient, timeoutMs: number): Found {
  return {
    primaries: async () => ['the server'],
    connect: async (_address, listeners) => {
      const own = client.duplicate(reliable(client.options, timeoutMs));
      return connected(own, own.connect(), listeners);
    },
  };
}

/** A client of Sentinel cannot be duplicated. So it has to be connected, and is asked for the primary. */
function sentinelDriver(sentinel: RedisSentinelType, timeoutMs: number): Found {
  /** Has the options of all clients of a primary. */
  let template: ServerClient | undefined;
  return {
    primaries: async () => {
      const primary = sentinel.getMasterNode();
      if (primary !== undefined) return [addressOf(primary)];
      throw new Error('the client of Sentinel has no connection to a primary. Call its connect() first');
    },
    connect: async (address, listeners) => {
      // oxlint-disable-next-line no-underscore-dangle -- the client's name
      template ??= (await sentinel._execute(false, async (client) => client)) as unknown as ServerClient;
      const own = template.duplicate(reliable(template.options, timeoutMs, serverOf(address)));
      return connected(own, own.connect(), listeners, () => {
        const primary = sentinel.getMasterNode();
        return primary === undefined || addressOf(primary) === address;
      });
    },
  };
}

function clusterDriver(cluster: ClusterClient, timeoutMs: number): Found {
  if (!('_options' in (cluster as object))) {
    throw new LockConfigError(
      'RedisBackend: a Cluster client of redis before 5.1.1 does not expose its login. Update redis to 5.1.1 or later',
    );
  }
  const duplicate = (socket?: object): ClusterClient => {
    // oxlint-disable-next-line no-underscore-dangle -- the client's name
    const { defaults = {} } = cluster._options;
    const options = {
      minimizeConnections: true,
      RESP: 2,
      clientSideCache: undefined,
      defaults: { ...defaults, ...reliable(defaults as Options, timeoutMs, socket) },
    };
    return cluster.duplicate(options);
  };
  return {
    primaries: async () => {
      // These connections are never idle, so silence means that the server does not answer.
      const own = duplicate({ socketTimeout: timeoutMs });
      let reason: Error | undefined;
      own.on('error', (error: Error) => (reason = error));
      await own.connect().catch((error: Error) => {
        throw reason ?? error;
      });
      return own.masters.map(({ address }) => address);
    },
    connect: async (address, listeners) => {
      const node = { ...serverOf(address), address, id: address, readonly: false };
      const connecting = duplicate().nodeClient(node);
      return connected((node as { client?: ServerClient }).client!, connecting, listeners);
    },
  };
}

async function connected(
  client: ServerClient,
  connecting: Promise<unknown>,
  listeners: ClientListeners,
  isPrimary = () => true,
): Promise<void> {
  const { failed, message } = listeners;
  const heard = (text: string, channel: string): void => message(channel, text);
  const send: Client['send'] = (command, args) => {
    if (!isPrimary()) failed(new Error('another server is the primary now'));
    if (!command.endsWith('subscribe')) return client.sendCommand([command, ...args.map(String)]);
    const channel = String(args[0]);
    const subscribing = command === 'subscribe' ? client.subscribe(channel, heard) : client.sSubscribe(channel, heard);
    // The client sends nothing for a channel that it knows. PING makes the server answer, if only with an error because
    // the user may not send it.
    return Promise.all([subscribing, client.sendCommand(['PING']).catch(() => undefined)]);
  };
  client.on('connect', () => {
    // Lets the process end although the connection is open. While an answer is due, a timer keeps it alive.
    client.unref();
    listeners.connected({ send, end: () => client.isOpen && client.destroy() });
  });
  client.on('error', failed);
  client.on('sharded-channel-moved', () => failed(new Error('another server has the hash slot now')));
  await connecting;
}

/** Options for locks, whatever those of the application are, and its present login. */
function reliable(options: Options, timeoutMs: number, ownSocket?: object): object {
  const { url, password = '', socket, credentialsProvider } = options;
  // The provider that the client makes of its URL does not know a password that was set later.
  const isOutdated = url !== undefined && decodeURIComponent(new URL(url).password) !== password;
  return {
    // The other options have all that the URL says, and the application may have replaced the login since.
    url: undefined,
    credentialsProvider: isOutdated ? undefined : askedAtLogin(credentialsProvider),
    // A client connects once. `Connection` replaces it, and limits the time for answers.
    socket: { ...socket, connectTimeout: timeoutMs, socketTimeout: undefined, reconnectStrategy: false, ...ownSocket },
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
 * Returns a provider that is asked once for each login. A client that listens to a stream of credentials does so even
 * after it has failed, and the server refuses a new login on a connection with subscriptions.
 */
function askedAtLogin(provider: Credentials): Credentials {
  if (provider?.type !== 'streaming-credentials-provider') return provider;
  const credentials = async () => {
    const [current, subscription] = await provider.subscribe({ onNext: () => undefined, onError: () => undefined });
    subscription.dispose();
    return current;
  };
  return { type: 'async-credentials-provider', credentials };
}
