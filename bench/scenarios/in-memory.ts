import { type Contender } from '../contenders/index.js';
import { formatEstimate, type Scenario, checkTarget } from '../page.js';
import { estimate, measureFreeKeys, ratio } from '../rounds.js';

const contenders = [
  'async-mutex',
  'nestjs-locked, in memory',
  'the same, with metrics',
  'the same, with metrics and traces',
] as const satisfies readonly Contender[];

type Name = (typeof contenders)[number];

export const inMemory: Scenario = {
  name: 'in-memory',
  onRedis: false,
  async measure(_redisUrl, settings) {
    const samples = (await measureFreeKeys(contenders, '', [1], settings))(1);
    const estimateMicros = (name: Name) => samples(name, 'perSecond').map((rate) => 1e6 / rate);
    const toMutex = (name: Name) => ratio(estimateMicros(name), estimateMicros('async-mutex'));
    return {
      title: 'In memory',
      text:
        'One caller locks a free key on the memory backend. `async-mutex` has no keys, time limits or tokens. ' +
        'Metrics and traces are those of `nestjs-locked/opentelemetry`, without an exporter.',
      chart: {
        title: 'Time of a lock, µs',
        // With the bars of metrics and traces, these two would be too short to compare.
        bars: Object.fromEntries(contenders.slice(0, 2).map((name) => [name, estimate(estimateMicros(name)).value])),
      },
      rows: contenders.map((name) => ({
        '': name,
        'time of a lock, µs': formatEstimate(estimate(estimateMicros(name))),
        'relative to async-mutex': formatEstimate(toMutex(name)),
      })),
      targets: [checkTarget('Time relative to async-mutex', toMutex('nestjs-locked, in memory'), '≤', 2)],
    };
  },
};
