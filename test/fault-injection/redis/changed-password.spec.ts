import { afterAll, describe, expect } from '@jest/globals';
import { Cluster, Redis } from 'ioredis';
import { Redis as Redis5 } from 'ioredis5';
import { createClient, createCluster } from 'redis';
import { LockConfigError } from '../../../lib/core/index.js';
import type { RedisConnectionOptions } from '../../../lib/entries/redis.js';
import { it, startSingleNodeCluster, type TestRedis, untilWaiting } from '../../support/backends/test-redis.js';
import { type RedisServer } from '../../support/servers/redis-server.js';
import { until } from '../../support/time/until.js';

const username = 'locks';

interface Application {
  readonly via: RedisConnectionOptions;
  /** What an application does when it gets a new password. */
  readonly changePassword: (password: string) => unknown;
}

type Connect = (port: number, password: string) => Application;

const ON_A_SERVER: readonly [name: string, connect: Connect][] = [
  ['ioredis 6', (port, password) => ioredis(new Redis({ port, username, password, disconnectTimeout: 10 }))],
  [
    'ioredis 5',
    (port, password) => ioredis(new Redis5({ port, username, password, disconnectTimeout: 10 }) as unknown as Redis),
  ],
  [
    'the options of ioredis',
    (port, password) => {
      const options = { port, username, password };
      return { via: { options }, changePassword: (next) => (options.password = next) };
    },
  ],
  [
    'node-redis with a password',
    (port, password) => {
      const client = nodeRedis({ socket: { port }, username, password });
      const changePassword = (next: string) => {
        client.options.password = next;
        return client.auth({ username, password: next });
      };
      return { via: { client }, changePassword };
    },
  ],
  [
    'node-redis with a password instead of the one in its URL',
    (port, password) => {
      const client = nodeRedis({ url: `redis://${username}:${password}@127.0.0.1:${port}` });
      return { via: { client }, changePassword: (next) => (client.options.password = next) };
    },
  ],
  [
    'node-redis with a new credentialsProvider instead of the login in its URL',
    (port, first) => {
      const client = nodeRedis({ url: `redis://${username}:${first}@127.0.0.1:${port}` });
      const changePassword = (password: string) => {
        const credentials = async () => ({ username, password });
        client.options.credentialsProvider = { type: 'async-credentials-provider', credentials };
      };
      return { via: { client }, changePassword };
    },
  ],
  [
    'node-redis with a stream of credentials, which no old connection listens to',
    (port, first) => {
      let password = first;
      const listeners = new Set<unknown>();
      const client = createClient({
        socket: { port },
        credentialsProvider: {
          type: 'streaming-credentials-provider',
          subscribe: async (listener) => {
            listeners.add(listener);
            return [{ username, password }, { dispose: () => listeners.delete(listener) }];
          },
          onReAuthenticationError: () => undefined,
        },
      });
      const changePassword = (next: string) => {
        password = next;
        expect(listeners.size).toBe(0);
      };
      return { via: { client }, changePassword };
    },
  ],
];

const ON_A_CLUSTER: readonly [name: string, connect: Connect][] = [
  [
    'a Cluster of ioredis',
    (port, password) => {
      const nodes = [{ host: '127.0.0.1', port }];
      const client = new Cluster(nodes, { redisOptions: { username, password }, lazyConnect: true });
      return { via: { client }, changePassword: (next) => (client.options.redisOptions!.password = next) };
    },
  ],
  [
    'a Cluster of node-redis',
    (port, password) => {
      const defaults = { username, password };
      const client = createCluster({ rootNodes: [{ socket: { host: '127.0.0.1', port } }], defaults });
      return { via: { client }, changePassword: (next) => (defaults.password = next) };
    },
  ],
];

describe('after the password of Redis has changed, the locks log in with the new password of', () => {
  afterAll(() => closes.forEach((close) => close()));
  for (const [name, connect] of ON_A_SERVER) it(name, (redis) => changeTwice(redis, redis.server, connect));
  for (const [name, connect] of ON_A_CLUSTER) {
    it(name, async (redis) => changeTwice(redis, await startSingleNodeCluster(redis), connect));
  }

  async function changeTwice(redis: TestRedis, server: RedisServer, connect: Connect): Promise<void> {
    const setUser = (...rules: string[]) => server.admin.call('ACL', 'SETUSER', username, ...rules);
    const killClients = () => server.admin.call('CLIENT', 'KILL', 'USER', username);
    await setUser('reset', 'on', '>first', '+@all', '~*', '&*');
    const { via, changePassword } = connect(server.port, 'first');
    const locks = redis.manager({ via, leaseMs: 30_000, maxLocalHandOffs: 0 });
    /** Needs both connections: one for commands and one for messages. */
    const handOver = async (): Promise<void> => {
      const lock = await locks.acquire('a');
      const waiting = locks.acquire('a');
      await untilWaiting(locks);
      await lock.release();
      await (await waiting).release();
    };
    await handOver();

    await setUser('resetpass', '>second');
    await changePassword('second');
    await killClients();
    await handOver();

    await setUser('resetpass', '>third');
    await killClients();
    await until('the server refuses the second password', () =>
      locks.tryAcquire('b').catch((error: unknown) => error instanceof LockConfigError),
    );
    await changePassword('third');
    await until('the locks log in', () => locks.run('b', () => true));
    await handOver();
  }
});

const closes: (() => void)[] = [];

function ioredis(client: Redis): Application {
  client.on('error', () => undefined);
  closes.push(() => client.disconnect());
  const changePassword = (password: string) => {
    client.options.password = password;
    // While it connects again, ioredis gives the error of its old password to the commands that wait.
    return client.auth(username, password).catch(() => undefined);
  };
  return { via: { client }, changePassword };
}

function nodeRedis(options: NonNullable<Parameters<typeof createClient>[0]>): ReturnType<typeof createClient> {
  const client = createClient(options);
  client.on('error', () => undefined);
  client.connect().catch(() => undefined);
  closes.push(() => client.destroy());
  return client;
}
