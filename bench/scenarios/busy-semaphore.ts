import { join } from 'node:path';
import { POLL_MS } from '../contenders/contender.js';
import { DELAY_MS, startProxy } from '../contention/replicas.js';
import { formatEstimate, formatNumber, type Scenario } from '../page.js';
import { reportProgress } from '../report-progress.js';
import { estimate, runRounds, sum } from '../rounds.js';
import { type Database, durableServers, type Server } from '../servers.js';
import { Subprocess } from '../subprocess.js';
import { readPackageVersions } from '../versions.js';

/** The server of each contender. */
const DATABASES = {
  'nestjs-locked on Redis': 'Redis',
  'redis-semaphore on Redis': 'Redis',
  'nestjs-locked on PostgreSQL': 'PostgreSQL',
  'nestjs-locked on MariaDB': 'MariaDB',
  'nestjs-locked on MongoDB': 'MongoDB',
} satisfies Record<string, Database>;

const FAR_DELAY_MS = DELAY_MS + 4;
/** The delay of each replica. */
const DELAYS_MS = [DELAY_MS, DELAY_MS, DELAY_MS, FAR_DELAY_MS];

/** Ten times as many waiters of redis-semaphore poll a tenth as often, so that they do not use up the cores. */
const LOADS = [
  { limit: 50, holdMs: 100, pollMs: POLL_MS, measurements: 5 },
  { limit: 500, holdMs: 1_000, pollMs: 10 * POLL_MS, measurements: 12 },
];

interface Round {
  readonly contender: keyof typeof DATABASES;
  readonly limit: number;
  /** The mean time for which a permit is held. */
  readonly holdMs: number;
  readonly pollMs: number;
  readonly forMs: number;
}

export interface Request extends Round {
  readonly step: 'start' | 'measure' | 'stop';
  /** The URL of each replica's proxy. */
  readonly urls: readonly string[];
}

export interface Counts {
  /** How many permits each replica has got. */
  readonly permits: readonly number[];
  readonly elapsedMs: number;
}

export const busySemaphore: Scenario = {
  name: 'busy-semaphore',
  title: 'A busy semaphore',
  onRedis: false,
  async measure(_redisUrl, { rounds, measurementMs }) {
    const contenders = Object.keys(DATABASES) as Round['contender'][];
    const servers = new Map<Database, Server>();
    try {
      for (const database of new Set(Object.values(DATABASES))) servers.set(database, await durableServers[database]());
      const rows = [];
      const bars: Record<string, number> = {};
      for (const { measurements, ...load } of LOADS) {
        reportProgress(`  permits: ${load.limit}`);
        const forMs = measurements * measurementMs;
        // Each round has a new process, which warms up before it counts.
        const samples = await runRounds(contenders, { rounds, warmUps: 0 }, (contender) =>
          measureRound(servers.get(DATABASES[contender])!, { ...load, contender, forMs }),
        );
        for (const name of contenders) {
          const share = estimate(samples(name, 'smallestShare'));
          bars[`${name}, ${load.limit} permits`] = share.value;
          rows.push({
            '': name,
            permits: String(load.limit),
            'calls/s': formatNumber(estimate(samples(name, 'perSecond')).value),
            '% of the limit': formatEstimate(estimate(samples(name, 'percentOfLimit'))),
            'smallest share, %': formatEstimate(share),
            'requests for a call': formatEstimate(estimate(samples(name, 'requests'))),
          });
        }
      }
      const loads = LOADS.map(
        ({ limit, holdMs, pollMs }) =>
          `With ${limit} permits, the mean hold is ${formatNumber(holdMs)} ms, ` +
          `and redis-semaphore polls every ${pollMs} ms.`,
      );
      return {
        text:
          `A semaphore has twice as many callers as permits, spread evenly over ${DELAYS_MS.length} replicas. Each ` +
          `caller wants a permit again and again, and holds it for 0.5 to 1.5 times the mean. ${loads.join(' ')} ` +
          'The replicas of a contender share a process, but no connections. Proxies delay what the server sends by ' +
          `${FAR_DELAY_MS} ms for one replica, and by ${DELAY_MS} ms for the others. They count each chunk of bytes ` +
          'that they forward to the server as a request, even if it has many commands. All servers wait for the disk ' +
          'when they commit.\n\n' +
          'The limit is one call for each permit and mean hold. The smallest share is that of the replica with the ' +
          'fewest calls: 100 % if all had equally many. redis-semaphore has no queue, so a caller that releases a ' +
          `permit can take it again ahead of those that wait. Rounds: ${rounds}.`,
        chart: { title: 'Smallest share of a replica, % of a fair share', bars },
        rows,
        versions: [
          ...[...servers.values()].flatMap(({ versions }) => versions),
          ...readPackageVersions(['redis-semaphore']),
        ],
      };
    } finally {
      await Promise.all(Array.from(servers.values(), (server) => server.stop()));
    }
  },
};

/** Returns the figures of one round. @throws if a call fails, or the semaphore has more holders than permits. */
async function measureRound(server: Server, round: Round) {
  const routes = await Promise.all(DELAYS_MS.map((delayMs) => startProxy(server.url, delayMs)));
  const urls = routes.map(({ url }) => url);
  const replicas = new Subprocess<Request>(join(import.meta.dirname, 'busy-semaphore.process.ts'));
  const request = <Result>(step: Request['step']) =>
    replicas.request<Result>(`${round.contender}, ${step} with ${round.limit} permits`, { ...round, urls, step });
  const countRequests = () => sum(routes.map(({ proxy }) => proxy.toServer.deliveredCount));

  await request('start');
  const before = countRequests();
  const { permits, elapsedMs } = await request<Counts>('measure');
  const requests = countRequests() - before;
  await request('stop');
  await replicas.stop();
  for (const { proxy } of routes) proxy.close();

  const calls = sum(permits);
  return {
    perSecond: (calls * 1_000) / elapsedMs,
    percentOfLimit: (100 * calls * round.holdMs) / (round.limit * elapsedMs),
    smallestShare: (100 * Math.min(...permits) * permits.length) / calls,
    requests: requests / calls,
  };
}
