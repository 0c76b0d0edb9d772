import { afterAll, describe, expect, it, jest } from '@jest/globals';
import { CompiledSources } from '../../support/processes/compiled-sources.js';
import { limitConcurrency } from '../../support/processes/limit-concurrency.js';
import { SEED } from '../seed.js';
import { DEPLOYMENTS } from './deployments.js';
import { FaultRun, type FaultRunOptions } from './fault-run.js';
import { holderStopped } from './faults.js';
import { findOverlaps, findViolations } from './oracles.js';

type SiteName = keyof typeof DEPLOYMENTS;

/** How many runs there are on each deployment, each with a seed of its own. A run takes about half a minute. */
const RUNS = Number(process.env['FAULT_RUNS'] ?? 1);
/** A run waits most of the time. With more than two at a time, the processes would wait for the processor. */
const inLane = limitConcurrency(2);
const inControlLane = limitConcurrency(1);

const program = new CompiledSources('lib', 'test/stress/random-faults', 'test/support');
afterAll(() => program[Symbol.dispose]());

// A test also waits for the concurrency limit.
jest.setTimeout(1_200_000 * RUNS);

describe(`fault run with seed ${SEED}`, () => {
  let losses = 0;

  describe('with four processes', () => {
    it.concurrent.each(Object.keys(DEPLOYMENTS) as SiteName[])(
      '%s keeps every promise under every fault',
      async (name) => {
        for (let seed = SEED; seed < SEED + RUNS; seed += 1) {
          await finished(name, { seed }, (run) => {
            const holds = [...run.holds.values()];
            const { writes, refused } = run.counters;
            const lost = holds.filter((hold) => hold.lost).length;
            const waitedFor = holds.filter(({ requestedAt, from }) => from - requestedAt > 5).length;
            console.log(
              `${name}, seed ${seed}: ${run.faults} faults; ${holds.length} locks, ${waitedFor} waited for, ${lost} lost, ` +
                `${findOverlaps(holds).length} overlapping; ${writes.length} writes, ${refused} accesses refused`,
            );
            expect({ seed, crashes: run.crashes, violations: findViolations(run) }).toEqual({
              seed,
              crashes: 0,
              violations: [],
            });
            expect(waitedFor).toBeGreaterThan(20);
            losses += lost;
          });
        }
      },
    );

    it.concurrent('a control run loses no lock and refuses no access without faults', async () => {
      await finished('redis', { seed: SEED, control: 'long leases', faults: [] }, (run) => {
        const losses = [...run.holds.values()].filter(({ lost }) => lost);
        expect({ violations: findViolations(run), losses, refused: run.counters.refused }).toEqual({
          violations: [],
          losses: [],
          refused: 0,
        });
      });
    });

    it.concurrent('a control run loses updates without locks', async () => {
      await finished('redis', { seed: SEED, control: 'no locks', faults: [] }, (run) => {
        expect(findViolations(run).filter((each) => each.includes('made the counter')).length).toBeGreaterThan(50);
      });
    });

    it.concurrent('a control run accepts late writes of stopped processes without fencing', async () => {
      const faults = [Array.from({ length: 8 }, () => holderStopped)];
      await finished('redis', { seed: SEED, control: 'no fence', faults }, (run) => {
        expect(findViolations(run)).toContainEqual(expect.stringContaining('accepted a write of'));
      });
    });
  });

  // Otherwise the faults are too weak. On one deployment it may happen by chance.
  it('loses locks on some of the sites', () => {
    expect(losses).toBeGreaterThan(0);
  });
});

/** Runs several processes on a deployment, and then `judge`. */
function finished(name: SiteName, options: FaultRunOptions, judge: (run: FaultRun) => void): Promise<void> {
  const work = async (): Promise<void> => {
    const deployment = await DEPLOYMENTS[name]();
    try {
      await using run = new FaultRun(program, deployment, options);
      await run.finish();
      judge(run);
    } finally {
      await deployment.stop();
    }
  };
  // The control runs share one slot in addition to those of the deployments: two are short, and the third waits for
  // stopped processes.
  return (options.control === undefined ? inLane : inControlLane)(work);
}
