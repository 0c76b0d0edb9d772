import { fork } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, it } from '@jest/globals';
import { startRedisCluster } from '../../support/servers/redis-cluster.js';
import { startRedisSentinel } from '../../support/servers/redis-sentinel.js';
import { type RedisServer, startRedisServer } from '../../support/servers/redis-server.js';
import type { Scenario } from './redis-closing.process.js';

/** Servers of Redis, and how a process connects to them. */
interface SetUp {
  readonly connection: Scenario['connection'];
  readonly servers: readonly RedisServer[];
  readonly stop: () => Promise<void>;
}

async function oneServer(connectionTo: (url: string) => Scenario['connection']): Promise<SetUp> {
  const server = await startRedisServer();
  return { connection: connectionTo(server.url), servers: [server], stop: () => server.stop() };
}

async function sentinel(): Promise<SetUp> {
  const setUp = await startRedisSentinel();
  // Locks need the primary, whatever the role of the user's own client is.
  const connection = { options: { ...setUp.options, role: 'slave' as const } };
  return { connection, servers: [setUp.master, setUp.replica, ...setUp.sentinels], stop: () => setUp.stop() };
}

async function cluster(): Promise<SetUp> {
  const { nodes, startupNodes, stop } = await startRedisCluster();
  return { connection: { nodes: startupNodes }, servers: nodes, stop };
}

const EXITED = { code: 0, left: undefined };

interface Way {
  readonly how: string;
  readonly start: () => Promise<SetUp>;
  readonly states: readonly Scenario['state'][];
  /** In this order, because the last one ends the servers. */
  readonly faults: readonly ('pause' | 'kill')[];
  readonly statesWithoutServer?: readonly Scenario['state'][];
  /** ioredis opens more clients to query sentinels and to subscribe in a Cluster. They keep a process alive for 2 s. */
  readonly graceMs?: number;
}

const ALONE = {
  states: ['idle', 'connecting', 'holding', 'unclosed'],
  faults: ['pause', 'kill'],
  statesWithoutServer: ['connecting', 'unclosed'],
} as const;
const TOGETHER = { states: ['connecting', 'holding'], faults: ['kill'], graceMs: 8_000 } as const;
const WAYS: readonly Way[] = [
  { how: 'ioredis', start: () => oneServer((url) => ({ url })), ...ALONE },
  { how: 'node-redis', start: () => oneServer((url) => ({ nodeRedis: url })), ...ALONE },
  { how: 'Sentinel', start: sentinel, ...TOGETHER },
  { how: 'a Cluster', start: cluster, ...TOGETHER },
];

describe('a process that has closed its lock manager, or has no work,', () => {
  it.concurrent.each(WAYS)('exits in each state, also after a fault of all servers, with $how', async (way) => {
    const { states, faults, statesWithoutServer = [], graceMs } = way;
    const { connection, servers, stop } = await way.start();
    try {
      for (const state of states) expect([state, await run({ state, connection })]).toEqual([state, EXITED]);
      for (const fault of faults) {
        const strike = () => Promise.all(servers.map((server) => server[fault]()));
        const scenario: Scenario = { state: 'holding', connection, ...(graceMs && { graceMs }) };
        expect([fault, await run(scenario, strike)]).toEqual([fault, EXITED]);
        for (const server of servers) server.resume();
      }
      for (const state of statesWithoutServer) expect(await run({ state, connection })).toEqual(EXITED);
    } finally {
      await stop();
    }
  });
});

/** Runs a process. Returns its exit code, and the resources that kept it alive for longer than `graceMs`. */
async function run(scenario: Scenario, whenHolding: () => Promise<unknown> = async () => undefined) {
  const child = fork(join(import.meta.dirname, 'redis-closing.process.ts'), [JSON.stringify(scenario)], {
    execArgv: ['--import', join(import.meta.dirname, '../../support/processes/typescript.mjs')],
  });
  let left: unknown;
  child.on('message', (message) => {
    if (message !== 'holds') left = message;
    else
      void whenHolding()
        .then(() => sleep(300))
        .then(() => child.send('close'));
  });
  // On a busy machine, a process may need many seconds to start.
  const hung = setTimeout(() => child.kill('SIGKILL'), 100_000);
  const [code] = (await once(child, 'exit')) as [number | null];
  clearTimeout(hung);
  return { code, left };
}
