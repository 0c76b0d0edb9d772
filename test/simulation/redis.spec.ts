import { describeSimulation } from './describe-simulation.js';
import { createRedisFamily, createRedisStandbyFamily } from './families/redis.family.js';

describeSimulation(createRedisFamily());
describeSimulation(createRedisStandbyFamily());
