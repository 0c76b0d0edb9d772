import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { findViolations, oracles } from '../oracles/index.js';
import { disableStackTraces } from '../disable-stack-traces.js';
import { simulate } from '../simulate.js';
import { plantedBugs } from './index.js';
import { type PlantedBug } from './planted-bug.js';

/**
 * Few seeds, so that a bug whose `firstSeed` no longer shows it fails on every machine, and not only on a slow one. A
 * change of the timing in `lib` can cause that. The error says how to search for a new seed.
 */
const MOST_SEEDS = Number(process.env['PLANTED_SEEDS'] ?? 50);
const SEARCH = 'PLANTED_SEEDS=20000 npm run test:integration -- planted-bugs --testTimeout=3600000';

let restoreStacks: () => void;
const seeds: string[] = [];
beforeAll(() => void (restoreStacks = disableStackTraces()));
afterAll(() => {
  restoreStacks();
  console.log(`First seed at which its oracle noticed each planted bug:\n${seeds.join('\n')}`);
});

/**
 * Simulates seeds until the expected oracle notices the bug. Returns the other oracles that noticed it sooner.
 *
 * @throws if the expected oracle notices it in none of `MOST_SEEDS` seeds.
 */
async function catchBug(bug: PlantedBug): Promise<readonly string[]> {
  const { name, family, plant, caughtBy, firstSeed = 1 } = bug;
  const sooner = new Set<string>();
  const remove = plant?.();
  try {
    for (let seed = firstSeed; seed < firstSeed + MOST_SEEDS; seed += 1) {
      const noticedBy = findViolations(await simulate(seed, family)).map(({ oracle }) => oracle);
      if (noticedBy.includes(caughtBy)) {
        seeds.push(`${String(seed).padStart(6)}  ${name} (${caughtBy})`);
        return [...sooner];
      }
      for (const oracle of noticedBy) sooner.add(oracle);
    }
    throw new Error(
      `${caughtBy} did not notice the bug in ${MOST_SEEDS} seeds. Search for a new firstSeed with: ${SEARCH}`,
    );
  } finally {
    remove?.();
  }
}

describe('planted bugs', () => {
  it.each(plantedBugs.filter(({ byNoOther }) => byNoOther !== true))(
    '$name: caught by $caughtBy',
    async (bug) => void (await catchBug(bug)),
  );
});

describe('each oracle is needed', () => {
  it.each(oracles)('$name is the only oracle that notices one of the planted bugs', async ({ name }) => {
    const bug = plantedBugs.find(({ caughtBy, byNoOther }) => caughtBy === name && byNoOther === true);
    expect(bug).toBeDefined();
    expect(await catchBug(bug!)).toEqual([]);
  });
});
