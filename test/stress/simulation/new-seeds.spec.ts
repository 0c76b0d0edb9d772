import { describe } from '@jest/globals';
import { testSeeds } from '../../simulation/describe-simulation.js';
import { families } from '../../simulation/families/index.js';
import { SEED } from '../seed.js';

const SEED_COUNT = 1_000;
/** The families with reservations or long lists run fewer seeds, because the other families cover the locks. */
const SMALL_SEED_COUNT = 250;

describe.each(families)('simulation of $name', (family) => {
  const count = family.reservations === undefined && !family.hasLongLists ? SEED_COUNT : SMALL_SEED_COUNT;
  testSeeds(family, SEED, SEED + count - 1);
});
