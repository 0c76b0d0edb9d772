import { describe, expect, it } from '@jest/globals';
import { runDeployments } from '../../support/deployments/run-deployments.js';

describe.each(['Redis', 'ZooKeeper', 'PostgreSQL'] as const)('replicas on %s', (backend) => {
  it.each(['child processes', 'node:cluster'] as const)(
    'are replaced again and again without an overlap, a lost update or a failure of an accepted call (%s)',
    async (processes) => {
      expect(await runDeployments({ backend, processes }, ['short', 'long', 'short', 'long', 'short'])).toEqual([]);
    },
  );
});
