import { LOAD } from '../../support/suites/one-mode.js';
import { describeRedisConformance, startRestrictedRedis } from '../../support/suites/redis-conformance.js';

describeRedisConformance('one server, with the least permissions', startRestrictedRedis, { only: LOAD });
