import { afterAll, describe, expect, it, jest } from '@jest/globals';
import { Compiled } from '../../support/compiled.js';
import { lanes } from '../../support/lanes.js';
import { holderStopped } from './faults.js';
import { overlaps, violationsOf } from './oracles.js';
import { Run, type RunOptions } from './run.js';
import { SITES } from './sites.js';

type SiteName = keyof typeof SITES;

/** Another seed each day. */
const SEED = Number(process.env['FAULT_SEED'] ?? Math.floor(Date.now() / 86_400_000));
/** How many runs there are on each site, each with a seed of its own. A run takes about half a minute. */
const RUNS = Number(process.env['FAULT_RUNS'] ?? 1);
/** A run waits most of the time. With more than two at a time, the processes would wait for the processor. */
const inLane = lanes(2);
const inControlLane = lanes(1);

const program = new Compiled('lib', 'test/fault-injection/random-faults', 'test/support');
afterAll(() => program[Symbol.dispose]());

// A test also waits for its lane.
jest.setTimeout(1_200_000 * RUNS);

describe(`fault run with seed ${SEED}`, () => {
  let losses = 0;

  describe('with four processes', () => {
    it.concurrent.each(Object.keys(SITES) as SiteName[])('%s keeps every promise under every fault', async (name) => {
      for (let seed = SEED; seed < SEED + RUNS; seed += 1) {
        await finished(name, { seed }, (run) => {
          const holds = [...run.holds.values()];
          const { writes, refused } = run.counters;
          const lost = holds.filter((hold) => hold.lost).length;
          const waitedFor = holds.filter(({ askedAt, from }) => from - askedAt > 5).length;
          console.log(
            `${name}, seed ${seed}: ${run.faults} faults; ${holds.length} locks, ${waitedFor} waited for, ${lost} lost, ` +
              `${overlaps(holds).length} overlapping; ${writes.length} writes, ${refused} accesses refused`,
          );
          expect({ seed, crashes: run.crashes, violations: violationsOf(run) }).toEqual({
            seed,
            crashes: 0,
            violations: [],
          });
          expect(waitedFor).toBeGreaterThan(20);
          losses += lost;
        });
      }
    });

    it.concurrent('a control run loses no lock and refuses no access without faults', async () => {
      await finished('redis', { seed: SEED, control: 'long leases', faults: [] }, (run) => {
        const losses = [...run.holds.values()].filter(({ lost }) => lost);
        expect({ violations: violationsOf(run), losses, refused: run.counters.refused }).toEqual({
          violations: [],
          losses: [],
          refused: 0,
        });
      });
    });

    it.concurrent('a control run loses updates without locks', async () => {
      await finished('redis', { seed: SEED, control: 'no locks', faults: [] }, (run) => {
        expect(violationsOf(run).filter((each) => each.includes('made the counter')).length).toBeGreaterThan(50);
      });
    });

    it.concurrent('a control run accepts late writes of stopped processes without fencing', async () => {
      const faults = [Array.from({ length: 8 }, () => holderStopped)];
      await finished('redis', { seed: SEED, control: 'no fence', faults }, (run) => {
        expect(violationsOf(run)).toContainEqual(expect.stringContaining('accepted a write of'));
      });
    });
  });

  // Otherwise the faults are too weak. On one site it may happen by chance.
  it('loses locks on some of the sites', () => {
    expect(losses).toBeGreaterThan(0);
  });
});

/** Runs several processes on a site, and then `judge`. */
function finished(name: SiteName, options: RunOptions, judge: (run: Run) => void): Promise<void> {
  const work = async (): Promise<void> => {
    const site = await SITES[name]();
    try {
      await using run = new Run(program, site, options);
      await run.finish();
      judge(run);
    } finally {
      await site.stop();
    }
  };
  // The control runs share a lane beside those of the sites: two are short, and the third waits for stopped processes.
  return (options.control === undefined ? inLane : inControlLane)(work);
}
