import { TcpProxy } from '../../test/support/proxies/tcp-proxy.js';
import type { Contender } from '../contenders/index.js';
import { formatEstimate, formatNumber, type Scenario } from '../page.js';
import { reportProgress } from '../report-progress.js';
import { estimate, ratio, runRounds, type RunSettings } from '../rounds.js';
import { durableServers, startRedisWithStandby } from '../servers.js';
import { readPackageVersions } from '../versions.js';
import { Worker } from '../worker.js';

const SERVERS = { ...durableServers, 'Redis with a standby': startRedisWithStandby };

interface Comparison {
  readonly database: keyof typeof SERVERS;
  readonly own: Contender;
  readonly other: Contender;
  /** The larger number of callers. The smaller one is 1. */
  readonly callers: number;
}

/** The length of the warm-up, in measurements. The engine compiles the code of a transaction for about ten seconds. */
const WARM_UP_FACTOR = 10;

export const freeKeys = [
  createScenario(
    { name: 'free-keys', title: 'Free keys on MongoDB, ZooKeeper and etcd' },
    'By hand, a lock is `insertOne`, then `deleteOne`. The recipe of ZooKeeper uses the same driver as nestjs-locked. The servers wait for the disk.',
    [
      { database: 'MongoDB', own: 'nestjs-locked', other: 'by hand on MongoDB', callers: 64 },
      { database: 'ZooKeeper', own: 'nestjs-locked', other: 'the recipe of ZooKeeper', callers: 64 },
      { database: 'etcd', own: 'nestjs-locked', other: 'the lock service of etcd', callers: 64 },
    ],
  ),
  createScenario(
    { name: 'transactions', title: 'Transactions on PostgreSQL' },
    'Under each lock, a transaction of TypeORM reads a row and updates it. The servers wait for the disk.',
    [{ database: 'PostgreSQL', own: 'fence()', other: 'pg_advisory_xact_lock', callers: 8 }],
    ['typeorm'],
  ),
  createScenario(
    { name: 'min-replicas', title: 'Waiting for a Redis standby' },
    'The standby runs on the same machine, so it hardly lags. On a network, each grant also waits for the lag.',
    [{ database: 'Redis with a standby', own: 'minReplicas: 1', other: 'nestjs-locked', callers: 64 }],
  ),
];

function createScenario(
  names: Pick<Scenario, 'name' | 'title'>,
  description: string,
  comparisons: readonly Comparison[],
  packages: readonly string[] = [],
): Scenario {
  return {
    ...names,
    onRedis: false,
    async measure(_redisUrl, settings) {
      const results = [];
      for (const comparison of comparisons) results.push(await compare(comparison, settings));
      const loads = results.flatMap((result) => result.loads);
      return {
        text:
          `Callers of one process lock a new key in each call, without an HTTP server. ${description} ` +
          'A proxy counts the chunks of bytes that one caller sends as requests, in a run of its ' +
          `own. Rounds: ${loads[0]?.rounds}.`,
        chart: {
          title: 'Locks per second, relative to the other lock',
          bars: Object.fromEntries(loads.map(({ label, relative }) => [label, relative.value])),
        },
        rows: loads.flatMap(({ rows }) => rows),
        versions: [...new Set(results.flatMap(({ versions }) => versions)), ...readPackageVersions(packages)],
      };
    },
  };
}

async function compare({ database, own, other, callers }: Comparison, settings: RunSettings) {
  reportProgress(`  ${database}`);
  const server = await SERVERS[database]();
  const workers = { own: new Worker(), other: new Worker() };
  const run = (side: keyof typeof workers, count: number, forMs: number, url = server.url) =>
    workers[side].measure('freeKeys', { contender: { own, other }[side], url, count, forMs, newKeys: true });
  const [sides, forMs, rounds] = [['own', 'other'] as const, 3 * settings.measurementMs, 2 * settings.rounds + 1];
  const url = new URL(server.url);
  const proxy = await TcpProxy.start(Number(url.port));
  url.port = String(proxy.port);
  try {
    const requests = { own: '', other: '' };
    for (const side of sides) {
      await run(side, callers, WARM_UP_FACTOR * forMs);
      await run(side, 1, forMs, url.href);
      const before = proxy.toServer.deliveredCount;
      const { locks } = await run(side, 1, forMs, url.href);
      requests[side] = formatNumber((proxy.toServer.deliveredCount - before) / locks);
    }
    const loads = [];
    for (const count of [1, callers]) {
      const samples = await runRounds(sides, { ...settings, rounds }, (side) => run(side, count, forMs));
      const relative = ratio(samples('own', 'perSecond'), samples('other', 'perSecond'));
      const rows = sides.map((side) => ({
        '': side === 'own' ? `${own} on ${database}` : other,
        callers: String(count),
        'locks/s': formatEstimate(estimate(samples(side, 'perSecond'))),
        'relative to the other': side === 'own' ? formatEstimate(relative) : '',
        'requests for a lock': count === 1 ? requests[side] : '',
      }));
      loads.push({ label: `${own === 'nestjs-locked' ? database : own}, ${count} at a time`, relative, rows, rounds });
    }
    return { loads, versions: server.versions };
  } finally {
    await Promise.all(sides.map((side) => workers[side].stop()));
    proxy.close();
    await server.stop();
  }
}
