import { statSync } from 'node:fs';
import { unescape } from 'node:querystring';
import { hasDatabase } from '../../backends/mongodb/mongo-url.js';
import { normalizeRedisUrl } from '../../backends/redis/redis-url.js';
import type { RedisConnectionOptions } from '../../backends/redis/redis.options.js';
import { CLUSTER_NODE_WARNING, NO_INFO_CONSEQUENCE } from '../../backends/redis/server-warnings.js';
import {
  DEFAULT_ETCD_PREFIX,
  DEFAULT_LOCK_TABLE,
  DEFAULT_REDIS_PREFIX,
  DEFAULT_ZOOKEEPER_ROOT,
} from '../../core/contract/default-namespaces.js';
import type { LockBackend } from '../../core/contract/lock-backend.interface.js';
import { LockConfigError } from '../../errors/lock-config.error.js';
import type { RedisClientKind } from './options.js';

/** The backend that a command works on. */
export interface Target {
  readonly backend: LockBackend;
  /** The server and the namespace without credentials, such as `redis host:6379, prefix nestjs-locked`. */
  readonly description: string;
}

export interface OpenBackendOptions {
  readonly url: string;
  readonly prefix?: string | undefined;
  readonly table?: string | undefined;
  readonly database?: string | undefined;
  readonly redisClient?: RedisClientKind | undefined;
  readonly minReplicas?: number | undefined;
  readonly acceptLossOnRestart?: boolean | undefined;
  /** See `Command.actsAsApplication`. */
  readonly actsAsApplication?: boolean | undefined;
  /** Is told if the command may see other keys than the application. */
  readonly printNote?: (text: string) => void;
}

/** The parts of a URL. The class `URL` cannot be used, because it refuses a list of hosts. */
interface Address {
  readonly url: string;
  /** The scheme in lowercase, without its colon. */
  readonly scheme: string;
  /** The decoded credentials. */
  readonly auth: { readonly user: string; readonly password: string } | undefined;
  /** One or more hosts with optional ports, separated by commas. It is empty for a file or a Unix socket. */
  readonly hosts: string;
  readonly path: string;
  readonly hasQuery: boolean;
}

interface ServerType {
  readonly schemes: readonly string[];
  /** The option that selects the namespace of the locks, and the default of the backend. */
  readonly namespace?: { readonly option: 'prefix' | 'table'; readonly defaultValue: string };
  /** Whether `--database` applies. */
  readonly acceptsDatabase?: boolean;
  /** Imports the backend only when it is needed, because some backends import their driver at once. */
  open(address: Address, namespace: string | undefined, options: OpenBackendOptions): Promise<LockBackend>;
}

const TABLE = { option: 'table', defaultValue: DEFAULT_LOCK_TABLE } as const;

const SERVER_TYPES: readonly ServerType[] = [
  {
    schemes: ['redis', 'rediss', 'redis+unix'],
    namespace: { option: 'prefix', defaultValue: DEFAULT_REDIS_PREFIX },
    open: openRedis,
  },
  {
    schemes: ['postgres', 'postgresql'],
    namespace: TABLE,
    async open({ url }, table) {
      findDriver('pg');
      const { PostgresBackend } = await import('../../backends/postgres/postgres.backend.js');
      return new PostgresBackend({ url, table });
    },
  },
  {
    schemes: ['mysql', 'mariadb'],
    namespace: TABLE,
    async open({ url }, table) {
      findDriver('mysql2');
      const { MysqlBackend } = await import('../../backends/mysql/mysql.backend.js');
      return new MysqlBackend({ url, table });
    },
  },
  {
    schemes: ['mongodb', 'mongodb+srv'],
    namespace: TABLE,
    acceptsDatabase: true,
    async open({ url }, collection, { database }) {
      if (database === undefined && !hasDatabase(url)) {
        throw new LockConfigError(
          'The URL names no database, so the driver would look for locks in the database "test". Pass the database ' +
            'of your locks with --database, or set NESTJS_LOCKED_DATABASE.',
        );
      }
      findDriver('mongodb');
      const { MongoBackend } = await import('../../backends/mongodb/mongo.backend.js');
      return new MongoBackend({ url, database, collection });
    },
  },
  {
    schemes: ['zookeeper'],
    namespace: { option: 'prefix', defaultValue: DEFAULT_ZOOKEEPER_ROOT },
    async open({ auth, hosts, path, hasQuery }, root) {
      if (hasQuery) throw createFormatError('zookeeper://user:password@host:2181,host:2181/chroot');
      findDriver('zookeeper');
      const { ZooKeeperBackend } = await import('../../backends/zookeeper/zookeeper.backend.js');
      return new ZooKeeperBackend({ connect: `${hosts}${path}`, root, auth });
    },
  },
  {
    schemes: ['etcd', 'etcds'],
    namespace: { option: 'prefix', defaultValue: DEFAULT_ETCD_PREFIX },
    async open({ scheme, auth, hosts, path, hasQuery }, prefix) {
      if (hosts === '' || path.length > 1 || hasQuery) throw createFormatError('etcd://user:password@a:2379,b:2379');
      const { EtcdBackend } = await import('../../backends/etcd/etcd.backend.js');
      const protocol = scheme === 'etcds' ? 'https' : 'http';
      const url = hosts.split(',').map((host) => `${protocol}://${/:\d+$/.test(host) ? host : `${host}:2379`}`);
      return new EtcdBackend({ url, prefix, username: auth?.user, password: auth?.password });
    },
  },
  {
    schemes: ['sqlite'],
    async open({ hosts, path }, _, { actsAsApplication }) {
      const file = unescape(`${hosts}${path}`);
      // The backend would create the file, and a mistyped path would then look like an application without locks.
      const stats = statSync(file, { throwIfNoEntry: false });
      if (stats?.isFile() !== true) {
        throw new LockConfigError('The SQLite file does not exist. Check the URL, such as sqlite:/data/locks.sqlite.');
      }
      if (stats.size === 0 && !actsAsApplication) {
        throw new LockConfigError('The SQLite file is empty. Check the URL, or start the application first.');
      }
      const { SqliteBackend } = await import('../../backends/sqlite/sqlite.backend.js');
      return new SqliteBackend({ file });
    },
  },
];

/** Matches no `@` after the hosts, because it would be the end of a password with an unencoded `/` or `?`. */
const URL_PARTS = /^[^:]+:(?:\/\/(?:([^/?#]*)@)?([^/?#@]*))?([^?#@]*)(\?[^#@]*)?$/;
const HOST = /^(\[[\da-f:.]+\]|[^\s:]*)(:\d+)?$/i;

/**
 * Creates the backend that a URL names. The caller must close it.
 *
 * @throws LockConfigError if the URL or an option is invalid, or the driver is not installed. The message never quotes
 * the URL.
 */
export async function openBackend(options: OpenBackendOptions): Promise<Target> {
  const url = options.url.trim();
  const scheme = /^([^:]+):/.exec(url)?.[1]?.toLowerCase() ?? '';
  const type = SERVER_TYPES.find(({ schemes }) => schemes.includes(scheme));
  if (type === undefined) {
    const known = SERVER_TYPES.flatMap(({ schemes }) => schemes.map((name) => `${name}:`));
    throw new LockConfigError(`The URL must start with one of ${known.join(' ')}`);
  }
  const { namespace } = type;
  for (const option of ['prefix', 'table'] as const) {
    if (options[option] === undefined || option === namespace?.option) continue;
    const remedy = namespace === undefined ? 'Remove it' : `Use --${namespace.option} instead`;
    throw new LockConfigError(`--${option} does not apply to ${scheme}. ${remedy}.`);
  }
  if (options.database !== undefined && !type.acceptsDatabase) {
    throw new LockConfigError(`--database does not apply to ${scheme}. Remove it.`);
  }
  const redisOptions = {
    'redis-client': options.redisClient,
    'min-replicas': options.minReplicas,
    'accept-loss-on-restart': options.acceptLossOnRestart,
  };
  for (const [name, value] of type.open === openRedis ? [] : Object.entries(redisOptions)) {
    if (value !== undefined) throw new LockConfigError(`--${name} does not apply to ${scheme}. Remove it.`);
  }
  const address = parseAddress(url, scheme);
  const backend = await type.open(address, namespace && options[namespace.option], options);
  const scope = namespace && `, ${namespace.option} ${options[namespace.option] ?? namespace.defaultValue}`;
  const path = options.database === undefined ? address.path : `/${options.database}`;
  const description = `${backend.name} ${address.hosts}${path}${scope ?? ''}`;
  return { backend, description };
}

/**
 * Splits the URL. It rejects a malformed one, because a driver would take a part of a malformed password for a host or
 * a database, and print it.
 */
function parseAddress(url: string, scheme: string): Address {
  const match = URL_PARTS.exec(url);
  const [, userInfo, hosts = '', path = '', query] = match ?? [];
  if (match === null || !hosts.split(',').every((host) => HOST.test(host))) {
    throw new LockConfigError(
      `The URL is malformed. It must look like ${scheme}://user:password@host:port, with special characters ` +
        'encoded: / is %2F, ? is %3F, # is %23 and @ is %40.',
    );
  }
  const [user = '', ...password] = userInfo?.split(':').map((part) => unescape(part)) ?? [];
  const auth = userInfo === undefined ? undefined : { user, password: password.join(':') };
  return { url, scheme, auth, hosts, path, hasQuery: query !== undefined };
}

async function openRedis(
  address: Address,
  prefix: string | undefined,
  { redisClient, minReplicas, acceptLossOnRestart, actsAsApplication, printNote }: OpenBackendOptions,
): Promise<LockBackend> {
  const { url } = address;
  const hasIoredis = findDriver('ioredis', 'redis') === 'ioredis';
  const { RedisBackend } = await import('../../backends/redis/redis.backend.js');
  // Only the command `check` prints warnings.
  const open = (connection: RedisConnectionOptions) =>
    new RedisBackend({ ...connection, prefix, minReplicas, acceptLossOnRestart, onWarning: () => undefined });
  if (redisClient === 'cluster') return open(await createClusterConnection(address, hasIoredis));
  const backend = open(hasIoredis ? { url } : await createNodeRedisConnection(url));
  if (redisClient === 'standalone') return backend;
  // With the wrong kind of client, a node of a Cluster may show a held key as free. So the server is checked first. If
  // that fails, the command fails too, with its own message.
  await backend.verify().catch(() => undefined);
  const isClusterNode = backend.warnings.includes(CLUSTER_NODE_WARNING);
  const isModeUnknown = backend.warnings.some(
    (warning) => warning.startsWith(NO_INFO_CONSEQUENCE) && /NOPERM|unknown command/.test(warning),
  );
  if (!isClusterNode && !isModeUnknown) return backend;
  const doubt =
    `The server ${isClusterNode ? 'is' : 'refuses INFO, and may be'} in cluster mode. The command cannot know which ` +
    'client your application has';
  const remedy = 'Pass --redis-client cluster, or --redis-client standalone for RedisBackend({ url }).';
  if (isClusterNode) await backend.close();
  if (isClusterNode && actsAsApplication) throw new LockConfigError(`${doubt}. ${remedy}`);
  printNote?.(`${doubt}, so its result holds only for a ${isClusterNode ? 'cluster' : 'standalone'} client. ${remedy}`);
  return isClusterNode ? open(await createClusterConnection(address, hasIoredis)) : backend;
}

/** The URL is that of one node. The credentials and TLS apply to all nodes. */
async function createClusterConnection(
  { auth, url: rawUrl }: Address,
  hasIoredis: boolean,
): Promise<RedisConnectionOptions> {
  const url = normalizeRedisUrl(rawUrl);
  const { protocol, searchParams } = new URL(url, 'redis://localhost');
  const credentials = {
    ...(auth?.user && { username: auth.user }),
    ...(auth?.password && { password: auth.password }),
  };
  const hasTls = protocol === 'rediss:';
  if (hasIoredis) {
    const { Cluster } = await import('ioredis');
    const keyPrefix = searchParams.get('keyPrefix') ?? '';
    const redisOptions = { ...credentials, ...(hasTls && { tls: {} }) };
    // The default lookup would replace the host by its IP address, for which a certificate is not valid.
    return {
      client: new Cluster([url], {
        lazyConnect: true,
        keyPrefix,
        redisOptions,
        dnsLookup: (host, done) => done(null, host),
      }),
    };
  }
  const { createCluster } = await import('redis');
  const defaults = { ...credentials, ...(hasTls && { socket: { tls: true } as const }) };
  return { client: createCluster({ rootNodes: [{ url }], defaults }) };
}

async function createNodeRedisConnection(url: string): Promise<RedisConnectionOptions> {
  const { createClient } = await import('redis');
  const normalized = normalizeRedisUrl(url);
  if (!normalized.startsWith('/')) return { client: createClient({ url: normalized }) };
  const [path = '', query] = normalized.split('?');
  const { db = '0', username = '', password = '' } = Object.fromEntries(new URLSearchParams(query));
  return { client: createClient({ socket: { path, tls: false }, database: Number(db), username, password }) };
}

/**
 * Returns the first of the packages that is installed.
 *
 * @throws LockConfigError if none is installed.
 */
function findDriver(...names: readonly [string, ...string[]]): string {
  const driver = names.find(isInstalled);
  if (driver !== undefined) return driver;
  throw new LockConfigError(
    `The package ${names.join(' or ')} is not installed. Run the command in the folder of your application, or run ` +
      `npm install nestjs-locked ${names[0]} in this one.`,
  );
}

function isInstalled(name: string): boolean {
  try {
    import.meta.resolve(name);
    return true;
  } catch {
    return false;
  }
}

function createFormatError(example: string): LockConfigError {
  return new LockConfigError(`The URL must look like ${example}, where the user and the password are optional.`);
}
