import { expect, it } from '@jest/globals';
import { runDeployments } from '../support/deployments/run-deployments.js';

// stress/faults/deployments.spec.ts has all set-ups, and more rounds.
it.concurrent.each([
  { backend: 'Redis', processes: 'child processes', bodies: 'long' },
  { backend: 'ZooKeeper', processes: 'node:cluster', bodies: 'short' },
] as const)('a deployment takes no key from $bodies bodies ($backend, $processes)', async ({ bodies, ...setup }) => {
  expect(await runDeployments(setup, [bodies])).toEqual([]);
});
