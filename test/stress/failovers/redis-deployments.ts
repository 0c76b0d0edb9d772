import { setTimeout as sleep } from 'node:timers/promises';
import { TcpProxy } from '../../support/proxies/tcp-proxy.js';
import { startRedisCluster } from '../../support/servers/redis-cluster.js';
import {
  type RedisConfig,
  type RedisServer,
  type RedisServerOptions,
  startRedisServer,
} from '../../support/servers/redis-server.js';
import { until } from '../../support/time/until.js';
import type { RedisAddress } from './start-redis-application.js';
import type { OnCleanup } from './topologies.js';

const host = '127.0.0.1';
/** An empty array removes the line that test servers usually have, so that the default of Redis applies. */
const REDIS_DEFAULTS: RedisConfig = { save: [], appendonly: [] };
/** How long a provider takes to replace a primary that has crashed. */
const HOSTED_FAILOVER_MS = 30_000;

/** Servers with the defaults of Redis, apart from their addresses and the given settings. */
export interface RedisDeployment {
  readonly address: RedisAddress;
  /** The primary at the start. In a Cluster, it is one of three. */
  readonly primary: RedisServer;
  readonly standbys: readonly RedisServer[];
  readonly sentinel?: RedisServer;
  /** Does what a provider does after a crash of the primary. Sentinel and Cluster need no help. */
  replacePrimary?(): Promise<void>;
}

export const REDIS_DEPLOYMENTS = {
  async single(config, onCleanup) {
    const servers = await startPrimary(0, config, onCleanup);
    return { ...servers, address: { url: servers.primary.url } };
  },

  async hosted(config, onCleanup) {
    const servers = await startPrimary(1, config, onCleanup);
    const endpoint = await TcpProxy.start(servers.primary.port);
    onCleanup(() => endpoint.close());
    const replacePrimary = async (): Promise<void> => {
      const standby = servers.standbys[0]!;
      await sleep(HOSTED_FAILOVER_MS);
      await standby.admin.replicaof('NO', 'ONE');
      endpoint.target = standby.port;
    };
    return { ...servers, address: { url: `redis://${host}:${endpoint.port}` }, replacePrimary };
  },

  async Sentinel(config, onCleanup) {
    const servers = await startPrimary(2, config, onCleanup);
    const monitoring = { sentinel: `monitor locks ${host} ${servers.primary.port} 2` };
    const sentinels = await Promise.all(
      [1, 2, 3].map(() => startServer({ config: monitoring, sentinel: true }, onCleanup)),
    );
    for (const { admin } of sentinels) {
      for (const kind of ['REPLICAS', 'SENTINELS']) {
        await until(`a sentinel is connected to two ${kind}`, async () => {
          const others = (await admin.call('SENTINEL', kind, 'locks')) as unknown[];
          return others.length === 2 && !String(others).includes('disconnected');
        });
      }
    }
    const options = { name: 'locks', sentinels: sentinels.map(({ port }) => ({ host, port })) };
    return { ...servers, sentinel: sentinels[0]!, address: { options } };
  },

  async Cluster(config, onCleanup) {
    const { nodes, startupNodes, addReplica, stop } = await startRedisCluster(3, { ...REDIS_DEFAULTS, ...config });
    onCleanup(stop);
    const standbys = await Promise.all(nodes.map((node) => Promise.all([addReplica(node), addReplica(node)])));
    for (const node of nodes) await untilStandbysOnline(node, 2);
    return { primary: nodes[0]!, standbys: standbys[0]!, address: { startupNodes } };
  },
} satisfies Record<string, (config: RedisConfig, onCleanup: OnCleanup) => Promise<RedisDeployment>>;

export async function untilStandbysOnline({ admin }: RedisServer, count: number): Promise<void> {
  await until(
    `${count} standbys are online`,
    async () => [...(await admin.info('replication')).matchAll(/state=online/g)].length >= count,
  );
}

/** Waits until one of the standbys is a primary, and returns it. */
export function untilPromoted(standbys: readonly RedisServer[]): Promise<RedisServer> {
  return until('a standby is promoted', async () => {
    const roles = await Promise.all(standbys.map(({ admin }) => admin.role()));
    return standbys.find((_, index) => roles[index]![0] === 'master');
  });
}

async function startPrimary(standbyCount: number, settings: RedisConfig, onCleanup: OnCleanup) {
  const config = { ...REDIS_DEFAULTS, ...settings };
  const primary = await startServer({ config }, onCleanup);
  const standbyOptions = { config: { ...config, replicaof: `${host} ${primary.port}` } };
  const standbys = await Promise.all(
    Array.from({ length: standbyCount }, () => startServer(standbyOptions, onCleanup)),
  );
  await untilStandbysOnline(primary, standbyCount);
  return { primary, standbys };
}

async function startServer(options: RedisServerOptions, onCleanup: OnCleanup): Promise<RedisServer> {
  const server = await startRedisServer(options);
  onCleanup(() => server.stop());
  return server;
}
