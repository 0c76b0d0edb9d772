// The configuration of "npm test". jest.all.config.js adds the projects of "npm run test:all".
import { availableParallelism } from 'node:os';
import { swcOptions } from './test/support/swc-options.mjs';
import { findMissing, isCi, PROJECT_REQUIREMENTS } from './tools/requirements.mjs';

// Jest keeps the value of the shell, and with 'production' LockModule would refuse its default backend.
process.env.NODE_ENV = 'test';

/** Returns a jest project that runs the specs in a folder of `test`, except for those in the `excluded` folders. */
export function defineProject(displayName, folder, excluded = []) {
  return {
    displayName,
    testMatch: [`<rootDir>/test/${folder}/**/*.spec.ts`],
    testPathIgnorePatterns: excluded.map((path) => `<rootDir>/test/${path}/`),
    testEnvironment: '<rootDir>/test/support/jest/environment.mjs',
    // The tests run as native ES modules, because NestJS 12 is published in no other format.
    extensionsToTreatAsEsm: ['.ts'],
    transform: { '\\.ts$': ['@swc/jest', swcOptions] },
    resolver: '<rootDir>/test/support/jest/resolver.cjs',
  };
}

export const projects = [
  defineProject('unit', 'unit'),
  defineProject('e2e', 'e2e'),
  defineProject('redis', 'integration/redis'),
  defineProject('zookeeper', 'integration/zookeeper'),
  defineProject('postgres', 'integration/postgres'),
];

/** The options that apply to all projects. */
export const globalOptions = {
  reporters: ['default', '<rootDir>/test/support/jest/skipped-tests-reporter.mjs'],
  testSequencer: '<rootDir>/test/support/jest/sequencer.mjs',
  // These two limits end a test or a worker that hangs. They are long, so that a busy machine does not reach them.
  testTimeout: 600_000,
  workerGracefulExitTimeout: 10_000,
  // There is one worker more than there are cores, because many tests wait for a server or for a lease to expire.
  maxWorkers: Math.min(availableParallelism() + 1, 8),
  maxConcurrency: 10,
  workerIdleMemoryLimit: '600MB',
  collectCoverageFrom: ['lib/**/*.ts'],
  coverageProvider: 'v8',
  coverageReporters: ['text', 'html'],
};

/** Returns whether the server of a project is installed. In CI, no project is left out. */
function canRun({ displayName }) {
  return isCi || findMissing(PROJECT_REQUIREMENTS[displayName] ?? []).length === 0;
}

/** @returns {import('jest').Config} */
export default () => ({
  ...globalOptions,
  projects: projects.filter(canRun),
  globalTeardown: '<rootDir>/test/support/jest/report-missing-servers.mjs',
});
