import { type Contender, onRedis } from '../contenders/index.js';
import { peers } from '../contenders/peers.js';
import { formatEstimate, formatNumber, type Scenario } from '../page.js';
import { reportProgress } from '../report-progress.js';
import { estimate, runRounds, sum } from '../rounds.js';
import { readPackageVersions } from '../versions.js';
import { Worker } from '../worker.js';

const PROCESSES = 4;
const CALLERS = 10;

export const busyKey: Scenario = {
  name: 'busy-key',
  title: 'A busy key',
  onRedis: true,
  async measure(url, settings) {
    const workers = Array.from({ length: PROCESSES }, () => new Worker());
    // Long enough for every caller to hold the lock many times.
    const forMs = settings.measurementMs * 4;
    const samples = await runRounds(onRedis, settings, async (contender: Contender) => {
      if (contender === 'nestjs-locked') reportProgress('  next round');
      const options = { contender, url, forMs, count: CALLERS };
      const reports = await Promise.all(workers.map((worker) => worker.measure('busyKey', options)));
      const callers = reports.flatMap(({ sections }) => sections);
      return {
        perSecond: (sum(callers) * 1_000) / Math.max(...reports.map(({ elapsedMs }) => elapsedMs)),
        commands: sum(reports.map(({ commands }) => commands)) / sum(callers),
        longestMs: Math.max(...reports.map(({ longestMs }) => longestMs)),
        fairness: fairness(callers),
      };
    });
    await Promise.all(workers.map((worker) => worker.stop()));
    return {
      text:
        `${PROCESSES} processes with ${CALLERS} callers each want one key again and again, and hold it for 1 ms. ` +
        'The others ask every 5 ms whether it is free. A section, short for critical section, is one call that has ' +
        "got the key and held it. Fairness is Jain's index: 1 if all callers got the lock " +
        `equally often. Rounds: ${settings.rounds}.`,
      chart: {
        title: 'Longest wait of a caller, ms',
        bars: Object.fromEntries(onRedis.map((name) => [name, estimate(samples(name, 'longestMs')).value])),
      },
      rows: onRedis.map((name) => ({
        '': name,
        'sections/s': formatNumber(estimate(samples(name, 'perSecond')).value),
        'commands for a section': formatEstimate(estimate(samples(name, 'commands'))),
        'longest wait, ms': formatEstimate(estimate(samples(name, 'longestMs'))),
        fairness: formatEstimate(estimate(samples(name, 'fairness'))),
      })),
      versions: readPackageVersions(['ioredis', ...Object.keys(peers)]),
    };
  },
};

/** Returns Jain's index: 1 if all shares are equal, 1/n if one of n has everything. */
function fairness(shares: readonly number[]): number {
  return sum(shares) ** 2 / (shares.length * sum(shares.map((share) => share ** 2)));
}
