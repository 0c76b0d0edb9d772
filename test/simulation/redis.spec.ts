import { describeSimulation } from './describe-simulation.js';
import { createRedisFamily } from './families/redis.family.js';

describeSimulation(createRedisFamily());
