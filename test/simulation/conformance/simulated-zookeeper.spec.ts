import { afterAll } from '@jest/globals';
import { describeBackendConformance } from '../../../lib/testing/conformance/index.js';
import { VirtualZooKeeper } from '../../unit/zookeeper/virtual-zookeeper.js';

// Runs the cases of records that real ZooKeeper passes, so that the simulated ensemble is known to behave like it.
const zooKeeper = new VirtualZooKeeper();
afterAll(() => zooKeeper.stop());

describeBackendConformance(
  { name: 'zookeeper, simulated, in virtual time', connect: () => zooKeeper.connect(), clock: zooKeeper.clock },
  { only: ['records'] },
);
