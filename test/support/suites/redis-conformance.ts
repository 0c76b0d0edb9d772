import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { Cluster, type Redis } from 'ioredis';
import { RedisBackend, type RedisConnectionOptions } from '../../../lib/entries/redis.js';
import { getConformanceProcessArgs } from '../conformance/conformance-process-args.js';
import { describeFullConformance } from '../conformance/describe-full-conformance.js';
import type { FullSelection } from '../conformance/full-fixture.interface.js';
import { limitConcurrency } from '../processes/limit-concurrency.js';
import { startRedisCluster } from '../servers/redis-cluster.js';
import { startRedisServer } from '../servers/redis-server.js';

/** The servers of one topology, and how a client connects to them. */
export interface RedisTopology {
  readonly connection: () => RedisConnectionOptions;
  readonly primaries: () => readonly Redis[];
  readonly stop: () => Promise<unknown>;
}

/** Starts one server, to which the clients connect with the least permissions that the documentation allows. */
export async function startRestrictedRedis(): Promise<RedisTopology> {
  const server = await startRedisServer();
  await server.admin.call('ACL', ...readMinimalPermissions());
  const url = `redis://locks:password@127.0.0.1:${server.port}`;
  return { connection: () => ({ url }), primaries: () => [server.admin], stop: () => server.stop() };
}

/** Starts a Cluster, to which the clients connect with the least permissions that the documentation allows. */
export async function startRestrictedCluster(): Promise<RedisTopology> {
  const cluster = await startRedisCluster();
  await Promise.all(
    cluster.nodes.map(({ admin }) => admin.call('ACL', ...readMinimalPermissions(), ...readClusterPermissions())),
  );
  const redisOptions = { username: 'locks', password: 'password' };
  const client = new Cluster([...cluster.startupNodes], { redisOptions });
  const stop = async (): Promise<void> => {
    client.disconnect();
    await cluster.stop();
  };
  return { connection: () => ({ client }), primaries: () => cluster.nodes.map(({ admin }) => admin), stop };
}

/**
 * Runs the conformance suite on the servers that `start` starts. `atOnce` limits how many of the selected cases run
 * concurrently.
 */
export function describeRedisConformance(
  name: string,
  start: () => Promise<RedisTopology>,
  selection: FullSelection,
  { atOnce = Infinity } = {},
): void {
  describe(`redis, ${name}`, () => {
    const runLimited = limitConcurrency(atOnce);
    let started: RedisTopology;
    beforeAll(async () => {
      started = await start();
    });
    afterAll(() => started.stop());

    describeFullConformance(
      {
        name: `redis, ${name}`,
        // Only the cases of load want a command to time out, and a busy machine can need more than the default.
        connect: ({ commandTimeoutMs = 30_000 }) =>
          new RedisBackend({ ...started.connection(), commandTimeoutMs, onWarning: () => undefined }),
        getChildProcessArgs: () =>
          getConformanceProcessArgs({ kind: 'redis', port: started.primaries()[0]!.options.port! }),
        countLeftovers: async () => {
          const keys = await Promise.all(started.primaries().map((primary) => primary.keys('*')));
          return keys.flat().filter((key) => !key.endsWith('}:last')).length;
        },
      },
      { it: (title, run) => it.concurrent(title, () => runLimited(run)), ...selection },
    );
  });
}

/** Returns the arguments of the command `ACL SETUSER …` in the documentation, where it has several lines. */
export function readMinimalPermissions(): string[] {
  return readDocumentedWords(/^ACL (SETUSER locks on >password [^`]+)```$/m);
}

/** Returns the additional permissions that the documentation gives for a Cluster. */
export function readClusterPermissions(): string[] {
  return readDocumentedWords(/For a cluster, add\s+`([^`]+)`/);
}

function readDocumentedWords(pattern: RegExp): string[] {
  const page = readFileSync(join(import.meta.dirname, '../../../docs/backends/redis.md'), 'utf8');
  return pattern.exec(page)![1]!.trim().split(/\s+/);
}
