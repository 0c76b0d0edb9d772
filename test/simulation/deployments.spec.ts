import { describe, expect, it } from '@jest/globals';
import { testSeeds } from './describe-simulation.js';
import { families } from './families/index.js';
import { RunStatistics } from './run-statistics.js';

describe.each(families.filter(({ hasDeployments }) => hasDeployments))('simulation of $name', (family) => {
  const total = new RunStatistics();
  testSeeds(family, 1, 30, total);

  it('closes processes while their code runs and others wait', () => {
    expect(Math.min(total.waitedFor, total.lost)).toBeGreaterThan(total.seeds);
  });
});
