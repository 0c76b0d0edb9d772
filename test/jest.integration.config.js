// The configuration of "npm run test:integration": the specs that .ci/run runs in addition to those of "npm test".
import { defineConfig, GATE_LIMITS } from './support/jest/define-config.mjs';

export default defineConfig({
  limits: GATE_LIMITS,
  forbidsWarnings: true,
  projects: [
    { name: 'simulation', folder: 'simulation', phase: 'cpu' },
    { name: 'slow', folder: 'slow', phase: 'cpu' },
    { name: 'package', folder: 'package', phase: 'cpu' },
    { name: 'browser', folder: 'integration/dashboard', phase: 'cpu' },
    { name: 'integration', folder: 'integration', phase: 'real-time', excluded: ['integration/dashboard'] },
    { name: 'fault-injection', folder: 'fault-injection', phase: 'real-time' },
  ],
});
