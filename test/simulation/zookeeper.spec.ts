import { describe } from '@jest/globals';
import { describeSimulation, testSeeds } from './describe-simulation.js';
import { createZooKeeperEvictionsFamily, createZooKeeperFamily } from './families/zookeeper.family.js';

describeSimulation(createZooKeeperFamily());

describe('simulation of zookeeper-evictions', () => {
  testSeeds(createZooKeeperEvictionsFamily(), 1, 50);
});
