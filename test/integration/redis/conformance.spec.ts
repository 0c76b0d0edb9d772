import { describeRedisConformance, startRestrictedRedis } from '../../support/suites/redis-conformance.js';
import { CLAIMS_AND_LOCKS } from '../../support/suites/selections.js';

describeRedisConformance('one server, with the least permissions', startRestrictedRedis, CLAIMS_AND_LOCKS);
