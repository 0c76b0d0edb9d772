import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Contender } from '../contenders/index.js';
import { formatEstimate, type Scenario } from '../page.js';
import { reportProgress } from '../report-progress.js';
import { estimate, type RunSettings, runRounds } from '../rounds.js';
import { readPackageVersions } from '../versions.js';
import { Worker } from '../worker.js';

interface Backend {
  readonly name: Contender;
  /** Creates the file, if the backend has one. */
  readonly start?: () => Promise<{ readonly url: string; stop(): Promise<unknown> }>;
}

const backends: readonly Backend[] = [
  { name: 'memory' },
  { name: 'memory, with metrics' },
  { name: 'memory, with metrics and traces' },
  // Node 20 has no node:sqlite.
  ...(process.getBuiltinModule('node:sqlite') === undefined ? [] : [{ name: 'SQLite', start: newFile } as const]),
];

export const otherBackends: Scenario = {
  name: 'backends',
  title: 'Backends without a server',
  onRedis: false,
  async measure(_redisUrl, settings) {
    const results = [];
    for (const backend of backends) results.push(await measureBackend(backend, settings));
    return {
      text:
        'Callers of one process lock free keys in a loop, without an HTTP server. Metrics and traces are those of ' +
        '`nestjs-locked/opentelemetry`, without an exporter. ' +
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
      versions: readPackageVersions(['@opentelemetry/sdk-metrics']),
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

async function newFile() {
  const folder = mkdtempSync(join(tmpdir(), 'nestjs-locked-bench-'));
  return { url: join(folder, 'locks.sqlite'), stop: async () => rmSync(folder, { recursive: true, force: true }) };
}
