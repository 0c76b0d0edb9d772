// The configuration of "npm run test:integration": the specs that .ci/run runs in addition to those of "npm test".
import { defineConfig, GATE_LIMITS } from './support/jest/define-config.mjs';
import { GATE_ONLY_CPU_SPECS, GATE_ONLY_SERVER_SPECS } from './support/jest/gate-only-specs.mjs';

export default defineConfig({
  limits: GATE_LIMITS,
  forbidsWarnings: true,
  projects: [
    { name: 'simulation', folder: 'simulation', phase: 'cpu' },
    { name: 'slow', specs: GATE_ONLY_CPU_SPECS, phase: 'cpu' },
    { name: 'package', folder: 'package', phase: 'cpu' },
    { name: 'browser', folder: 'integration/dashboard', phase: 'cpu' },
    {
      name: 'integration',
      folder: 'integration',
      phase: 'real-time',
      excluded: ['integration/redis', 'integration/zookeeper', 'integration/postgres', 'integration/dashboard'],
    },
    { name: 'servers', specs: GATE_ONLY_SERVER_SPECS, phase: 'real-time' },
    { name: 'fault-injection', folder: 'fault-injection', phase: 'real-time' },
  ],
});
