import { describeRedisConformance, startRestrictedCluster } from '../../support/suites/redis-conformance.js';
import { CLAIMS } from '../../support/suites/selections.js';

// Each client connects to all nodes, so ten concurrent cases would time out.
describeRedisConformance('Cluster, with the least permissions', startRestrictedCluster, CLAIMS, { atOnce: 3 });
