import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { startEtcd } from '../../test/support/servers/etcd-server.js';
import { startZooKeeperServer } from '../../test/support/servers/zookeeper-server.js';
import { type Contender } from '../contenders/index.js';
import { formatEstimate, type Scenario } from '../page.js';
import { reportProgress } from '../report-progress.js';
import { estimate, type RunSettings, runRounds } from '../rounds.js';
import { readPackageVersions, readProgramVersion } from '../versions.js';
import { Worker } from '../worker.js';

interface Backend {
  readonly name: Contender;
  /** Starts the server, if the backend has one. */
  readonly start?: () => Promise<{ readonly url: string; stop(): Promise<unknown> }>;
}

const backends: readonly Backend[] = [
  { name: 'memory' },
  { name: 'memory, with metrics' },
  { name: 'memory, with metrics and traces' },
  // Node 20 has no node:sqlite.
  ...(process.getBuiltinModule('node:sqlite') === undefined ? [] : [{ name: 'SQLite', start: newFile } as const]),
  { name: 'etcd', start: () => startEtcd() },
];

export const otherBackends: Scenario = {
  name: 'backends',
  title: 'Other backends',
  onRedis: false,
  async measure(_redisUrl, settings) {
    const results = [];
    for (const backend of backends) results.push(await measureBackend(backend, settings));
    const hasDriver = setUpZooKeeperDriver();
    if (hasDriver) results.push(await measureBackend({ name: 'ZooKeeper', start: startZooKeeper }, settings));
    return {
      text:
        'Callers of one process lock free keys in a loop, without an HTTP server. Only etcd and ZooKeeper wait for the ' +
        'disk here. Metrics and traces are those of `nestjs-locked/opentelemetry`, without an exporter. ' +
        (hasDriver ? '' : 'ZooKeeper is left out, because its driver was built for another version of Node. ') +
        `Rounds: ${settings.rounds}.`,
      chart: {
        title: 'Time of a lock, one caller, µs',
        bars: Object.fromEntries(results.map(({ name, micros }) => [name, micros.value])),
      },
      rows: results.map(({ name, micros, perSecond }) => ({
        '': name,
        'one caller, µs for a lock': formatEstimate(micros),
        '64 callers, locks/s': formatEstimate(perSecond),
      })),
      versions: [
        `etcd ${readProgramVersion('etcd')}`,
        ...readPackageVersions(['zookeeper', '@opentelemetry/sdk-metrics']),
      ],
    };
  },
};

async function measureBackend({ name, start }: Backend, settings: RunSettings) {
  reportProgress(`  ${name}`);
  const server = await start?.();
  try {
    const worker = new Worker();
    const measureRates = async (count: number) => {
      const options = { contender: name, url: server?.url ?? '', count, forMs: settings.measurementMs };
      const samples = await runRounds([name], settings, () => worker.measure('freeKeys', options));
      return samples(name, 'perSecond');
    };
    // Many callers come first, because they warm up the process faster.
    const perSecond = estimate(await measureRates(64));
    const micros = estimate((await measureRates(1)).map((rate) => 1e6 / rate));
    await worker.stop();
    return { name, micros, perSecond };
  } finally {
    await server?.stop();
  }
}

/** Returns whether this version of Node can load the driver, which is built for only one version. */
function setUpZooKeeperDriver(): boolean {
  // npm installs packages without their scripts here, so the driver must be built.
  const tool = join(import.meta.dirname, '../../tools/setup.mjs');
  execFileSync(process.execPath, [tool, 'zookeeper'], { stdio: 'inherit' });
  return spawnSync(process.execPath, ['--eval', 'require("zookeeper")'], { cwd: import.meta.dirname }).status === 0;
}

async function startZooKeeper() {
  // With the ticks of the tests, sessions would end when the machine is busy.
  const server = await startZooKeeperServer({ tickMs: 2_000 });
  return { url: server.connect, stop: () => server.stop() };
}

async function newFile() {
  const folder = mkdtempSync(join(tmpdir(), 'nestjs-locked-bench-'));
  return { url: join(folder, 'locks.sqlite'), stop: async () => rmSync(folder, { recursive: true, force: true }) };
}
