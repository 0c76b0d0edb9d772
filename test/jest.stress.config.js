// The configuration of "npm run test:stress", which searches for rare faults.
import { randomInt } from 'node:crypto';
import { defineConfig, NIGHTLY_LIMITS } from './support/jest/define-config.mjs';

// Each run has a new seed, unless the variable SEED repeats an earlier run.
process.env.SEED ||= String(randomInt(1_000_000, 1_000_000_000));

export default defineConfig({
  limits: NIGHTLY_LIMITS,
  projects: [
    { name: 'simulation', folder: 'stress/simulation', phase: 'cpu' },
    { name: 'conformance', folder: 'stress/conformance', phase: 'real-time' },
    { name: 'drivers', folder: 'stress/drivers', phase: 'real-time' },
    { name: 'soak', folder: 'stress/soak', phase: 'real-time' },
    { name: 'load', folder: 'stress/load', phase: 'serial' },
    { name: 'faults', folder: 'stress/faults', phase: 'serial' },
    { name: 'random-faults', folder: 'stress/random-faults', phase: 'serial' },
    { name: 'failovers', folder: 'stress/failovers', phase: 'serial' },
    { name: 'dashboard', folder: 'stress/dashboard', phase: 'serial' },
  ],
});
