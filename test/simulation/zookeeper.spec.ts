import { describeSimulation } from './describe-simulation.js';
import { createZooKeeperFamily } from './families/zookeeper.family.js';

describeSimulation(createZooKeeperFamily());
