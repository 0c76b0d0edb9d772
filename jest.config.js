// The configuration of "npm test". Those of the other test commands are in the folder test.
import { defineConfig, GATE_LIMITS } from './test/support/jest/define-config.mjs';
import { GATE_ONLY_CPU_SPECS, GATE_ONLY_SERVER_SPECS } from './test/support/jest/gate-only-specs.mjs';
import { findMissing, isCi, PROJECT_REQUIREMENTS } from './tools/requirements.mjs';

const PROJECTS = [
  { name: 'unit', folder: 'unit', phase: 'cpu', excluded: GATE_ONLY_CPU_SPECS },
  { name: 'e2e', folder: 'e2e', phase: 'cpu', excluded: GATE_ONLY_CPU_SPECS },
  { name: 'redis', folder: 'integration/redis', phase: 'real-time', excluded: GATE_ONLY_SERVER_SPECS },
  { name: 'zookeeper', folder: 'integration/zookeeper', phase: 'real-time', excluded: GATE_ONLY_SERVER_SPECS },
  { name: 'postgres', folder: 'integration/postgres', phase: 'real-time', excluded: GATE_ONLY_SERVER_SPECS },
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
