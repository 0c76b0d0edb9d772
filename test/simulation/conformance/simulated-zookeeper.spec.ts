import { afterAll } from '@jest/globals';
import { describeFullConformance } from '../../support/conformance/describe-full-conformance.js';
import { VirtualZooKeeper } from '../../unit/backends/zookeeper/virtual-zookeeper.js';

// Runs the cases of records that real ZooKeeper passes, so that the simulated ensemble is known to behave like it.
const zooKeeper = new VirtualZooKeeper();
afterAll(() => zooKeeper.stop());

describeFullConformance(
  { name: 'zookeeper, simulated, in virtual time', connect: () => zooKeeper.connect(), clock: zooKeeper.clock },
  { only: ['records'] },
);
