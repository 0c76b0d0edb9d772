import { describeRedisConformance, startRestrictedRedis } from '../../support/suites/redis-conformance.js';
import { LOAD } from '../../support/suites/selections.js';

describeRedisConformance('one server, with the least permissions', startRestrictedRedis, LOAD);
