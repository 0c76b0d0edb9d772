import { describeLongSimulation } from './describe-simulation.js';
import { zooKeeperFamily } from './families/zookeeper.family.js';

describeLongSimulation(zooKeeperFamily());
