import { fork } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { EventEmitter, once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { DynamicModule, Type } from '@nestjs/common';
import { Cluster, Redis } from 'ioredis';
import { MongoClient } from 'mongodb';
import { LockModule } from 'nestjs-locked';
import { RedisBackend, type RedisBackendOptions } from 'nestjs-locked/redis';
import { ZooKeeperBackend } from 'nestjs-locked/zookeeper';
import { createCluster, createSentinel } from 'redis';
import * as etcdPage from '../../../docs/snippets/etcd/app.module.js';
import * as mongodbPage from '../../../docs/snippets/mongodb/app.module.js';
import * as clusterPage from '../../../docs/snippets/redis/cluster/app.module.js';
import * as sentinelPage from '../../../docs/snippets/redis/sentinel/app.module.js';
import * as zookeeperPage from '../../../docs/snippets/zookeeper/app.module.js';
import { startEtcdCluster } from '../../support/servers/etcd-server.js';
import { startMongoReplicaSet } from '../../support/servers/mongodb-replica-set.js';
import { startRedisCluster } from '../../support/servers/redis-cluster.js';
import { startRedisSentinel } from '../../support/servers/redis-sentinel.js';
import type { TestServer } from '../../support/servers/test-server.js';
import { startZooKeeperEnsemble } from '../../support/servers/zookeeper-ensemble.js';
import { readClusterPermissions, readMinimalPermissions } from '../../support/suites/redis-conformance.js';
import { until } from '../../support/time/until.js';

/** One way to connect to the servers. */
export interface Client {
  readonly name: string;
  readonly module: Type | DynamicModule;
  /** Writes through the plain client that has the same addresses. */
  write(key: string): Promise<unknown>;
  /** Whether the backend asks the plain client for the primary, and so can recover only together with it. */
  readonly followsPlainClient?: boolean;
  /** Whether the client is only measured, because the documentation does not say that its locks survive. */
  readonly mayLoseLocks?: boolean;
}

/** Servers that detect a failure after their default time. */
export interface Topology {
  /** The servers on the host that fails: the primary, and the node that the example names. */
  readonly failingServers: readonly TestServer[];
  readonly clients: readonly Client[];
}

export type OnCleanup = (cleanup: () => unknown) => void;

const host = '127.0.0.1';
const login = { username: 'locks', password: 'password' };
Object.assign(process.env, { REDIS_USERNAME: login.username, REDIS_PASSWORD: login.password });
const ignore = (): void => undefined;

/** The topologies, by their row in docs/failures.md. */
export const TOPOLOGIES: Readonly<Record<string, (onCleanup: OnCleanup) => Promise<Topology>>> = {
  async 'Redis Cluster'(onCleanup) {
    const cluster = await startRedisCluster();
    onCleanup(cluster.stop);
    const primary = cluster.nodes[0]!;
    for (const { admin } of [...cluster.nodes, await cluster.addReplica(primary)]) {
      await admin.call('ACL', ...readMinimalPermissions(), ...readClusterPermissions());
    }
    const node = { host, port: primary.port };
    Object.assign(process.env, { REDIS_HOST: host, REDIS_PORT: String(node.port) });
    const ioredis = new Cluster([node]).on('error', ignore);
    onCleanup(() => ioredis.disconnect());
    const nodeRedis = createCluster({ rootNodes: [{ socket: node }] });
    nodeRedis.on('error', ignore);
    await nodeRedis.connect();
    onCleanup(() => nodeRedis.destroy());
    const client = createCluster({ rootNodes: [{ socket: node }], defaults: login });
    return {
      failingServers: [primary],
      clients: [
        { name: 'ioredis', module: clusterPage.AppModule, write: (key) => ioredis.set(key, '') },
        { name: 'node-redis', module: createRedisModule({ client }), write: (key) => nodeRedis.set(key, '') },
      ],
    };
  },

  async 'Redis with Sentinel'(onCleanup) {
    const setUp = await startRedisSentinel({ downAfterMs: 30_000 });
    onCleanup(() => setUp.stop());
    for (const { admin } of [setUp.master, setUp.replica]) await admin.call('ACL', ...readMinimalPermissions());
    const sentinel = setUp.sentinels[0]!;
    const sentinels = [{ host, port: sentinel.port }];
    Object.assign(process.env, { SENTINEL_HOST: host, SENTINEL_PORT: String(sentinel.port) });
    const ioredis = new Redis({ name: 'locks', sentinels }).on('error', ignore);
    onCleanup(() => ioredis.disconnect());
    const client = createSentinel({ name: 'locks', sentinelRootNodes: sentinels });
    client.on('error', ignore);
    await client.connect();
    onCleanup(() => void client.destroy().catch(ignore));
    return {
      failingServers: [setUp.master, sentinel],
      clients: [
        { name: 'ioredis', module: sentinelPage.AppModule, write: (key) => ioredis.set(key, '') },
        {
          name: 'node-redis',
          module: createRedisModule({ client }),
          write: (key) => client.set(key, ''),
          followsPlainClient: true,
        },
      ],
    };
  },

  async MongoDB(onCleanup) {
    const replicaSet = await startMongoReplicaSet(10_000);
    onCleanup(() => replicaSet.stop());
    const primary = await replicaSet.findPrimary();
    const url = `mongodb://${host}:${replicaSet.ports[replicaSet.members.indexOf(primary)]}/shop`;
    process.env['MONGODB_URL'] = url;
    const client = new MongoClient(url);
    onCleanup(() => client.close());
    const write = (key: string) => client.db().collection('control').insertOne({ key });
    return { failingServers: [primary], clients: [{ name: 'url', module: mongodbPage.AppModule, write }] };
  },

  async etcd(onCleanup) {
    const members = await startEtcdCluster();
    onCleanup(() => Promise.all(members.map((member) => member.stop())));
    process.env['ETCD_URL'] = members.map(({ url }) => url).join();
    const leader = await until('a member leads', async () => {
      type Status = { header: { member_id: string }; leader?: string };
      const states = await Promise.all(members.map((member) => member.request<Status>('/v3/maintenance/status', {})));
      return members[states.findIndex((state) => state.leader === state.header.member_id)];
    });
    // The backend uses no client library. The control is a request to a member that stays.
    const follower = members.find((member) => member !== leader)!;
    const write = (key: string) => follower.request('/v3/kv/put', { key: btoa(key) });
    return { failingServers: [leader], clients: [{ name: 'url', module: etcdPage.AppModule, write }] };
  },

  async ZooKeeper(onCleanup) {
    // The timing of zoo_sample.cfg.
    const ensemble = await startZooKeeperEnsemble({ tickMs: 2_000, config: { initLimit: 10, syncLimit: 5 } });
    onCleanup(() => ensemble.stop());
    const { connect } = ensemble;
    process.env['ZOOKEEPER_CONNECT'] = connect;
    const child = fork(join(import.meta.dirname, 'zookeeper-client.process.ts'), [connect], {
      execArgv: ['--import', join(import.meta.dirname, '../../support/processes/typescript.mjs')],
    });
    onCleanup(() => child.kill('SIGKILL'));
    await once(child, 'message');
    const responses = new EventEmitter();
    child.on('message', (id) => responses.emit(String(id)));
    const write = (): Promise<unknown> => {
      const id = randomUUID();
      child.send(id);
      return once(responses, id);
    };
    const withSession = (sessionTimeoutMs: number): Client => ({
      name: `session of ${sessionTimeoutMs} ms`,
      module: LockModule.forRootAsync({
        useFactory: () => ({ backend: new ZooKeeperBackend({ connect, sessionTimeoutMs }) }),
      }),
      write,
    });
    const withShorterSession: Client[] = [
      { name: 'the example', module: zookeeperPage.AppModule, write },
      ...[20_000, 30_000].map(withSession),
    ];
    return {
      failingServers: [await ensemble.leader()],
      clients: [
        ...withShorterSession.map((client) => ({ ...client, mayLoseLocks: true })),
        withSession(readSetting('ZooKeeper', 'sessionTimeoutMs')!),
      ],
    };
  },
};

/** Returns an option with which docs/failures.md says that locks survive, or undefined if the row does not set it. */
export function readSetting(row: string, option: 'leaseMs' | 'sessionTimeoutMs'): number | undefined {
  const page = readFileSync(new URL('../../../docs/failures.md', import.meta.url), 'utf8');
  const line = page.split('\n').find((text) => text.startsWith(`| [${row}]`));
  if (line === undefined) throw new Error(`docs/failures.md has no row for ${row}`);
  const value = new RegExp(`${option}: ([\\d_]+)`).exec(line)?.[1];
  return value === undefined ? undefined : Number(value.replaceAll('_', ''));
}

/** Returns a module for a client that the page describes without a block of code. */
function createRedisModule(options: RedisBackendOptions): DynamicModule {
  return LockModule.forRootAsync({ useFactory: () => ({ backend: new RedisBackend(options) }) });
}
