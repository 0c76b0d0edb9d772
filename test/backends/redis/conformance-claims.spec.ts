// This is one half of the suite. Both halves mostly wait for leases, and as two files they wait at the same time.
import { describeRedisConformance, startRestrictedRedis } from '../../support/suites/redis-conformance.js';
import { CLAIMS_AND_LOCKS } from '../../support/suites/selections.js';

describeRedisConformance('one server, with the least permissions', startRestrictedRedis, {
  except: [...CLAIMS_AND_LOCKS.except, 'locks'],
});
