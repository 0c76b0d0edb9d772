import { POLL_MS } from '../contenders/contender.js';
import { HOLD_MS } from '../contention/callers.js';
import { DELAY_MS, Replicas, type ReplicasOptions } from '../contention/replicas.js';
import { type DatabaseContender, setups } from '../contention/setups.js';
import { formatEstimate, formatNumber, type Scenario } from '../page.js';
import { reportProgress } from '../report-progress.js';
import { estimate, runRounds, type RunSettings } from '../rounds.js';
import { type Database, durableServers, type Server } from '../servers.js';

type Load = Pick<ReplicasOptions, 'count' | 'inBursts'>;

const LOADS: readonly Load[] = [
  { count: 2, inBursts: false },
  { count: 8, inBursts: false },
  { count: 32, inBursts: false },
  { count: 8, inBursts: true },
  { count: 32, inBursts: true },
];

export const busyKeyOnDatabases = [
  createScenario(
    { name: 'busy-database', title: 'A busy key on a database' },
    ['Redis', 'PostgreSQL', 'MariaDB', 'MongoDB'],
    LOADS,
    '`pg_advisory_lock` and `GET_LOCK` write nothing. By hand, a lock is `insertOne`, repeated every ' +
      `${POLL_MS} ms, then \`deleteOne\`.`,
  ),
  createScenario(
    { name: 'many-replicas', title: 'A busy key with many replicas' },
    ['Redis', 'PostgreSQL', 'MariaDB', 'MongoDB'],
    [8, 32, 128].map((count) => ({ count, inBursts: false })),
    'The contenders are those of the previous section.',
  ),
  createScenario(
    { name: 'busy-service', title: 'A busy key on ZooKeeper and etcd' },
    ['ZooKeeper', 'etcd'],
    LOADS,
    'The recipe of ZooKeeper uses the same driver as nestjs-locked.',
  ),
];

function createScenario(
  names: Pick<Scenario, 'name' | 'title'>,
  databases: readonly Database[],
  loads: readonly Load[],
  description: string,
): Scenario {
  const contenders = (Object.keys(setups) as DatabaseContender[]).filter((name) =>
    databases.includes(setups[name].database),
  );
  return {
    ...names,
    onRedis: false,
    async measure(_redisUrl, settings) {
      const servers = new Map<Database, Server>();
      try {
        for (const database of databases) servers.set(database, await durableServers[database]());
        const results = [];
        for (const load of loads)
          results.push({ ...load, samples: await measureLoad(load, contenders, servers, settings) });
        const plotted = results.filter(({ inBursts }) => !inBursts);
        const getLine = (name: DatabaseContender) =>
          plotted.map(({ samples }) => estimate(samples(name, 'percentOfLimit')).value);
        return {
          text:
            `Each replica has one caller, which wants the same key again and again, and holds it for ${HOLD_MS} ms. In ` +
            'a burst, all replicas ask once at the same moment, and the next burst starts when all have had the key. ' +
            'The replicas of a contender share a process, but no connections. A proxy delays what the server sends by ' +
            `${DELAY_MS} ms, and counts each chunk of bytes that it forwards to the server as a request. All servers ` +
            `wait for the disk when they commit. ${description}\n\n` +
            'A key needs one round trip to pass from one replica to the next, so the limit is one section for each ' +
            `hold and round trip. Both times are measured in each round. Rounds: ${settings.rounds}.`,
          chart: {
            title: 'Sections per second, % of the limit',
            xAxis: { title: 'replicas', values: plotted.map(({ count }) => count) },
            lines: Object.fromEntries(contenders.map((name) => [name, getLine(name)])),
          },
          rows: results.flatMap(({ samples, ...load }) =>
            contenders.map((name) => ({
              '': name,
              replicas: describeLoad(load),
              '% of the limit': formatEstimate(estimate(samples(name, 'percentOfLimit'))),
              'requests for a section': formatEstimate(estimate(samples(name, 'requests'))),
              'sections/s': formatNumber(estimate(samples(name, 'perSecond')).value),
              'hold, ms': formatNumber(estimate(samples(name, 'holdMs')).value),
              'round trip, ms': formatNumber(estimate(samples(name, 'roundTripMs')).value),
            })),
          ),
          versions: [...servers.values()].flatMap(({ versions }) => versions),
        };
      } finally {
        await Promise.all(Array.from(servers.values(), (server) => server.stop()));
      }
    },
  };
}

/** Starts new replicas for each contender, and measures them in alternating rounds. */
async function measureLoad(
  load: Load,
  contenders: readonly DatabaseContender[],
  servers: ReadonlyMap<Database, Server>,
  settings: RunSettings,
) {
  reportProgress(`  replicas: ${describeLoad(load)}`);
  // Long enough for several cycles of the largest number of replicas.
  const forMs = settings.measurementMs * 3;
  const started = new Map<DatabaseContender, Replicas>();
  const samples = await runRounds(contenders, settings, async (contender) => {
    const { url } = servers.get(setups[contender].database)!;
    const replicas = started.get(contender) ?? (await Replicas.start({ ...load, contender, url, forMs }));
    started.set(contender, replicas);
    return replicas.measure();
  });
  await Promise.all(Array.from(started.values(), (replicas) => replicas.stop()));
  return samples;
}

function describeLoad({ count, inBursts }: Load): string {
  return inBursts ? `${count}, in bursts` : String(count);
}
