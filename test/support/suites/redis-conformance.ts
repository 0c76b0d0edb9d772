import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { type Redis } from 'ioredis';
import { RedisBackend, type RedisConnection } from '../../../lib/backends/redis/index.js';
import { describeBackendConformance } from '../../../lib/testing/conformance/index.js';
import { getConformanceProcessArgs } from '../conformance-process-args.js';
import { limitConcurrency } from '../limit-concurrency.js';
import { startRedisServer } from '../redis-server.js';

/** The servers of one topology, and how a client connects to them. */
export interface RedisTopology {
  readonly connection: () => RedisConnection;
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

/**
 * Runs the conformance suite on the servers that `start` starts. `only` selects the cases, and `atOnce` limits how many
 * of them run concurrently.
 */
export function describeRedisConformance(
  name: string,
  start: () => Promise<RedisTopology>,
  { only, atOnce = Infinity }: { readonly only: RegExp; readonly atOnce?: number },
): void {
  describe(`redis, ${name}`, () => {
    const runLimited = limitConcurrency(atOnce);
    let started: RedisTopology;
    beforeAll(async () => {
      started = await start();
    });
    afterAll(() => started.stop());

    describeBackendConformance(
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
      { it: (title, run) => it.concurrent(title, () => runLimited(run)), only },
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
