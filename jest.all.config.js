// The configuration of "npm run test:all": the projects of "npm test", and all other folders of test.
import { defineProject, globalOptions, projects } from './jest.config.js';

/** @type {import('jest').Config} */
export default {
  ...globalOptions,
  projects: [
    ...projects,
    defineProject('integration', 'integration', ['integration/redis', 'integration/zookeeper', 'integration/postgres']),
    defineProject('simulation', 'simulation'),
    defineProject('model', 'model'),
    defineProject('package', 'package'),
    defineProject('fault-injection', 'fault-injection', ['fault-injection/serial']),
    // These specs keep all cores busy with replicas, so they run one at a time, with no other spec beside them.
    { ...defineProject('serial', 'fault-injection/serial'), runner: '<rootDir>/test/support/jest/serial-runner.mjs' },
  ],
};
