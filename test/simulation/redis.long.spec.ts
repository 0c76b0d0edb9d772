import { describeLongSimulation } from './describe-simulation.js';
import { redisFamily } from './families/redis.family.js';

describeLongSimulation(redisFamily());
