import { describe } from '@jest/globals';
import { testFalseAlarms, testSeeds } from './describe-simulation.js';
import { families } from './families/index.js';

describe.each(families.filter(({ hasLongLists }) => hasLongLists))('simulation of $name', (family) => {
  testSeeds(family, 1, 30);
  testFalseAlarms(family);
});
