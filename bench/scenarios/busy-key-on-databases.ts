import { POLL_MS } from '../contenders/contender.js';
import { type Figure, formatFigures } from '../contention/figures.js';
import { DELAY_MS, type Load, MAX_WARM_UP_MS, Replicas } from '../contention/replicas.js';
import { HOLD_MS } from '../contention/sections.js';
import { type DatabaseContender, setups } from '../contention/setups.js';
import type { Scenario } from '../page.js';
import { reportProgress } from '../report-progress.js';
import { estimate, runRounds, type RunSettings } from '../rounds.js';
import { type Database, durableServers } from '../servers.js';

const PROCESSES = 8;

/** The loads with the most replicas come last, because the connections of a replica stay open. */
const LOADS: readonly Load[] = [
  { replicas: 2, callers: 1, inBursts: false },
  { replicas: 3, callers: 2, inBursts: false },
  { replicas: 8, callers: 1, inBursts: false },
  { replicas: 8, callers: 2, inBursts: false },
  { replicas: 8, callers: 1, inBursts: true },
  { replicas: 32, callers: 1, inBursts: false },
  { replicas: 32, callers: 1, inBursts: true },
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
    [8, 32, 128].map((replicas) => ({ replicas, callers: 1, inBursts: false })),
    'The contenders are those of the previous table.',
    // In several processes, so many replicas would take the cores away from the server.
    1,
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
  processes = PROCESSES,
): Scenario {
  const placement =
    processes === 1
      ? 'The replicas of a contender share a process, but no connections. The first eight each begin with'
      : `Up to ${processes} replicas have a process of their own, and more replicas share these processes, but no ` +
        'connections. Each process first runs';
  return {
    ...names,
    onRedis: false,
    async measure(_redisUrl, settings) {
      const measured = [];
      for (const database of databases) measured.push(await measureDatabase(database, loads, processes, settings));
      const results = measured.flatMap((each) => each.results);
      const isPlotted = ({ callers, inBursts }: Load): boolean => callers === 1 && !inBursts;
      const getLine = (contender: DatabaseContender) =>
        results
          .filter(({ name, load }) => name === contender && isPlotted(load))
          .map(({ getSamples }) => estimate(getSamples('percentOfLimit')).value);
      return {
        text:
          `Each caller wants the same key again and again, and holds it for ${HOLD_MS} ms. A replica has one caller, ` +
          'unless the table says otherwise. In a burst, all replicas ask once at the same moment, and the next burst ' +
          `starts when all have had the key. ${placement} ${settings.warmUpSections} ` +
          `sections that do not count, for at most ${MAX_WARM_UP_MS / 1_000} s. A proxy delays what the server ` +
          `sends by ${DELAY_MS} ms, and counts each chunk of bytes that it forwards to the server as a request. ` +
          `All servers wait for the disk when they commit. ${description}\n\n` +
          'A key needs one round trip to pass from one replica to the next, so the limit is one section for each ' +
          'hold and round trip. Both times are measured in each round. A lock can exceed the limit if it passes the ' +
          `key between the callers of one replica. The contenders on one server take turns. Rounds: ${settings.rounds}.`,
        chart: {
          title: 'Sections per second, % of the limit',
          xAxis: { title: 'replicas', values: loads.filter(isPlotted).map(({ replicas }) => replicas) },
          lines: Object.fromEntries(databases.flatMap(getContenders).map((name) => [name, getLine(name)])),
        },
        rows: loads
          .flatMap((load) => results.filter((result) => result.load === load))
          .map(({ name, load, getSamples }) => ({
            '': name,
            replicas: describeLoad(load),
            ...formatFigures(getSamples),
          })),
        versions: measured.flatMap(({ versions }) => versions),
      };
    },
  };
}

/** Starts a server and the processes of its contenders, and measures each load in alternating rounds. */
async function measureDatabase(database: Database, loads: readonly Load[], processes: number, settings: RunSettings) {
  const contenders = getContenders(database);
  // Long enough for about 100 sections, which the 99th percentile needs.
  const forMs = settings.measurementMs * 5;
  const server = await durableServers[database]();
  const started = new Map<DatabaseContender, Replicas>();
  try {
    for (const name of contenders) {
      reportProgress(`  ${name}: warming up`);
      started.set(name, await Replicas.start(name, server.url, { processes, warmUpSections: settings.warmUpSections }));
    }
    const results = [];
    for (const load of loads) {
      reportProgress(`  ${database}, replicas: ${describeLoad(load)}`);
      const samples = await runRounds(contenders, settings, (name) => started.get(name)!.measure(load, forMs));
      for (const name of contenders)
        results.push({ name, load, getSamples: (figure: Figure) => samples(name, figure) });
    }
    return { results, versions: server.versions };
  } finally {
    await Promise.all(Array.from(started.values(), (replicas) => replicas.stop()));
    await server.stop();
  }
}

function getContenders(database: Database): DatabaseContender[] {
  return (Object.keys(setups) as DatabaseContender[]).filter((name) => setups[name].database === database);
}

function describeLoad({ replicas, callers, inBursts }: Load): string {
  return [replicas, ...(callers > 1 ? [`${callers} callers each`] : []), ...(inBursts ? ['in bursts'] : [])].join(', ');
}
