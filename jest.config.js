// The configuration of "npm test". Those of the other test commands are in the folder test.
import { defineConfig, GATE_LIMITS } from './test/support/jest/define-config.mjs';
import { findMissing, isCi, PROJECT_REQUIREMENTS } from './tools/requirements.mjs';

const PROJECTS = [
  { name: 'unit', folder: 'unit', phase: 'cpu' },
  { name: 'e2e', folder: 'e2e', phase: 'cpu' },
  { name: 'redis', folder: 'backends/redis', phase: 'real-time' },
  { name: 'zookeeper', folder: 'backends/zookeeper', phase: 'real-time' },
  { name: 'postgres', folder: 'backends/postgres', phase: 'real-time' },
];

/** Returns whether the server of a project is installed. In CI, no project is left out. */
function canRun({ name }) {
  return isCi || findMissing(PROJECT_REQUIREMENTS[name] ?? []).length === 0;
}

/** @returns {import('jest').Config} */
export default () => ({
  ...defineConfig({ projects: PROJECTS.filter(canRun), limits: GATE_LIMITS, forbidsWarnings: true }),
  globalTeardown: '<rootDir>/test/support/jest/report-missing-servers.mjs',
});
