import { type Holder } from '../contenders/index.js';
import { formatEstimate, type Scenario, checkTarget } from '../page.js';
import { estimate, runRounds } from '../rounds.js';
import { Worker } from '../worker.js';

const LOCKS = 10_000;

/** How long to measure: whole periods of renewal, so that their start does not matter. */
const PERIODS_MS: Readonly<Record<Holder, number>> = { 'nestjs-locked': 10_000, 'redis-semaphore': 8_000 };

const contenders = Object.keys(PERIODS_MS) as Holder[];

export const heldLocks: Scenario = {
  name: 'held-locks',
  onRedis: true,
  async measure(url, settings) {
    // A measurement takes ten seconds, so there are few rounds.
    const few = { rounds: Math.ceil(settings.rounds / 5), warmUps: 0 };
    const samples = await runRounds(contenders, few, async (contender) => {
      const worker = new Worker();
      const options = { contender, url, forMs: PERIODS_MS[contender], count: LOCKS };
      const figures = await worker.measure('heldLocks', options);
      await worker.stop();
      return figures;
    });
    const estimateCpu = (name: Holder) => estimate(samples(name, 'cpuPercent'));
    const estimateHeap = (name: Holder) => estimate(samples(name, 'heapBytes'));
    return {
      title: 'Held locks',
      text:
        'One process holds 10,000 locks and renews them, with the default lease of 10 s. Only redis-semaphore does ' +
        'that, too. The other packages renew a lock only while they run a function.',
      chart: {
        title: 'CPU of the client for 10,000 held locks, % of a core',
        bars: Object.fromEntries(contenders.map((name) => [name, estimateCpu(name).value])),
      },
      rows: contenders.map((name) => ({
        '': name,
        'CPU of the client, %': formatEstimate(estimateCpu(name)),
        'heap for a lock, bytes': formatEstimate(estimateHeap(name)),
      })),
      targets: [
        checkTarget('10,000 held locks: CPU of the client', estimateCpu('nestjs-locked'), '≤', 1.5, ' %'),
        checkTarget('A held lock: heap', estimateHeap('nestjs-locked'), '≤', 1_000, ' bytes'),
      ],
    };
  },
};
