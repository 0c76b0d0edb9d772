import { ONE_MODE_WITHOUT_LOAD } from '../../support/suites/one-mode.js';
import { describeRedisConformance, startRestrictedRedis } from '../../support/suites/redis-conformance.js';

// The other modes run in redis-topologies/conformance.spec.ts, and the cases of load in load/redis-conformance.spec.ts.
describeRedisConformance('one server, with the least permissions', startRestrictedRedis, {
  only: ONE_MODE_WITHOUT_LOAD,
});
