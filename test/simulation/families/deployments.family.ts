import { type Family } from './family.js';

/** A family on an ordinary day: its processes are replaced, and its network is so fast that all renewals arrive in time. */
export function createDeploymentsFamily(family: Family): Family {
  const name = `${family.name}-deployments`;
  return { ...family, name, hasDeployments: true, faults: [], latenciesMs: [0, 1, 5], leasesMs: [500 * family.pace] };
}
