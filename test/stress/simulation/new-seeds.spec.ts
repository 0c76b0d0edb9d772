import { describe } from '@jest/globals';
import { testSeeds } from '../../simulation/describe-simulation.js';
import { families } from '../../simulation/families/index.js';
import { SEED } from '../seed.js';

const SEED_COUNT = 1_000;
/** The families with reservations run fewer seeds, because the other families cover the locks. */
const SEED_COUNT_WITH_RESERVATIONS = 250;

describe.each(families)('simulation of $name', (family) => {
  const count = family.reservations === undefined ? SEED_COUNT : SEED_COUNT_WITH_RESERVATIONS;
  testSeeds(family, SEED, SEED + count - 1);
});
