import { type Contender, onRedis } from '../contenders/index.js';
import { formatEstimate, formatNumber, type Scenario, checkTarget } from '../page.js';
import { estimate, measureFreeKeys, ratio } from '../rounds.js';

/** The difference between the first two is the work of the core. */
const contenders = ['nestjs-locked', 'its backend alone', ...onRedis.slice(1)] as const satisfies readonly Contender[];

type Name = (typeof contenders)[number];

const peers = onRedis.filter((name) => name !== 'nestjs-locked' && name !== 'by hand');

export const freeKey: Scenario = {
  name: 'free-key',
  onRedis: true,
  async measure(redisUrl, settings) {
    const samples = await measureFreeKeys(contenders, redisUrl, [1, 64, 512], settings);
    const getRates = (callers: number, name: Name) => samples(callers)(name, 'perSecond');
    const estimateRate = (callers: number, name: Name) => estimate(getRates(callers, name)).value;
    const toByHand = (callers: number, name: Name) => ratio(getRates(callers, name), getRates(callers, 'by hand'));
    const toFastest = (callers: number) => {
      const fastest = peers.reduce((best, name) =>
        estimateRate(callers, name) > estimateRate(callers, best) ? name : best,
      );
      const measured = ratio(getRates(callers, 'nestjs-locked'), getRates(callers, fastest));
      return checkTarget(`${callers} callers: rate relative to ${fastest}, the fastest package`, measured, '≥', 2);
    };
    return {
      title: 'A free key',
      text:
        'Callers of one process lock keys that no other caller wants, each its own. By hand, a lock is `SET NX PX`, ' +
        'then a script that compares and deletes. The packages are set for speed. The backend alone has no waiting callers, ' +
        'time limits, `signal`, renewals or nested calls.',
      chart: {
        title: 'Thousand locks per second, 64 callers',
        bars: Object.fromEntries(contenders.map((name) => [name, estimateRate(64, name) / 1_000])),
      },
      rows: contenders.map((name) => ({
        '': name,
        'one caller, locks/s': formatNumber(estimateRate(1, name)),
        '64 callers, locks/s': formatNumber(estimateRate(64, name)),
        'the same relative to by hand': formatEstimate(toByHand(64, name)),
        '512 callers, locks/s': formatNumber(estimateRate(512, name)),
        'CPU of the client, 64 callers': `${formatNumber(estimate(samples(64)(name, 'cpuMicros')).value)} µs`,
      })),
      targets: [
        checkTarget('One caller: rate relative to by hand', toByHand(1, 'nestjs-locked'), '≥', 1.1),
        checkTarget('64 callers: rate relative to by hand', toByHand(64, 'nestjs-locked'), '≥', 5),
        toFastest(64),
        checkTarget('512 callers: rate relative to by hand', toByHand(512, 'nestjs-locked'), '≥', 5),
        toFastest(512),
      ],
    };
  },
};
