import { type Holder } from '../contenders/index.js';
import { formatEstimate, formatNumber, type Scenario } from '../page.js';
import { reportProgress } from '../report-progress.js';
import { estimate } from '../rounds.js';
import { readPackageVersions } from '../versions.js';
import { Worker } from '../worker.js';

const LOCKS = 20_000;

/** In this time, nestjs-locked renews each lock three times, and redis-semaphore once. */
const HOLD_MS = 10_000;

/** These measurements have fewer processes than the others, because each takes so long. */
const MAX_PROCESSES: Readonly<Record<Holder, number>> = { 'nestjs-locked': 3, 'redis-semaphore': 1 };

export const heldLocks: Scenario = {
  name: 'held-locks',
  title: 'Held locks',
  onRedis: true,
  async measure(url, settings) {
    const results = [];
    for (const contender of Object.keys(MAX_PROCESSES) as Holder[]) {
      results.push(await measureHolder(contender, url, Math.min(settings.processes, MAX_PROCESSES[contender])));
    }
    return {
      text:
        `One process holds ${formatNumber(LOCKS)} locks on Redis for ${HOLD_MS / 1_000} s, with the default lease of ` +
        '10 s. In this time, nestjs-locked renews each lock three times, and redis-semaphore once. The other packages ' +
        'renew a lock only while they run a function. A stall is the time between two calls of a timer of 1 ms. The ' +
        'CPU time is that of the whole process, with this timer.',
      chart: {
        title: 'Longest stall of the event loop, ms',
        bars: Object.fromEntries(results.map(({ contender, stallMs }) => [contender, stallMs.value])),
      },
      rows: results.map(({ contender, stallMs, heapBytes, cpuMicros, processes }) => ({
        '': contender,
        'longest stall of the event loop, ms': formatEstimate(stallMs),
        'heap for a lock, bytes': formatEstimate(heapBytes),
        'CPU for a lock and a lease, µs': formatEstimate(cpuMicros),
        processes: String(processes),
      })),
      versions: readPackageVersions(['ioredis', 'redis-semaphore']),
    };
  },
};

async function measureHolder(contender: Holder, url: string, processes: number) {
  const samples = [];
  while (samples.length < processes) {
    reportProgress(`  process ${samples.length + 1} of ${processes} of ${contender}`);
    const worker = new Worker();
    samples.push(await worker.measure('heldLocks', { contender, url, forMs: HOLD_MS, count: LOCKS }));
    await worker.stop();
  }
  return {
    contender,
    processes,
    stallMs: estimate(samples.map(({ longestStallMs }) => longestStallMs)),
    cpuMicros: estimate(samples.map(({ cpuMicros }) => cpuMicros)),
    heapBytes: estimate(samples.map(({ heapBytes }) => heapBytes)),
  };
}
