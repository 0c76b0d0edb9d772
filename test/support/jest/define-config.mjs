import { availableParallelism } from 'node:os';
import { ROOT } from '../../../tools/requirements.mjs';
import { swcOptions } from '../processes/swc-options.mjs';

// Jest keeps the value of the shell, and with 'production' LockModule would refuse its default backend.
process.env.NODE_ENV = 'test';
// The ticks of a cron expression depend on the time zone of the machine. A test of another zone names it.
process.env.TZ = 'UTC';

const LIMITED_RUNNER = '<rootDir>/test/support/jest/limited-runner.mjs';

/**
 * The phases of a test run. Jest runs the projects of one runner after those of another, and a runner with other
 * options counts as another. So specs of different phases never run at the same time.
 */
const RUNNERS = {
  /** Specs that keep a core busy, and have no short lease in real time. */
  cpu: [LIMITED_RUNNER, { maxWorkers: availableParallelism() }],
  /** Specs that mostly wait for a server or for a lease to expire. */
  'real-time': 'jest-runner',
  /** Specs that keep the machine busy and also have leases in real time. */
  serial: [LIMITED_RUNNER, { maxWorkers: 1 }],
};

/** The limits in the gate, which runs for each change. A test that fails after `hangMs` has hung, and ends its file. */
export const GATE_LIMITS = { testTimeout: 120_000, hangMs: 100_000 };
/** The limits in the commands that run each night. */
export const NIGHTLY_LIMITS = { testTimeout: 600_000 };

/**
 * Returns the configuration of one test command. Each project runs the specs in a `folder` of `test` in one `phase`,
 * except for the `excluded` folders.
 *
 * @returns {import('jest').Config}
 */
export function defineConfig({ projects, limits, forbidsWarnings = false }) {
  const { testTimeout, ...testEnvironmentOptions } = limits;
  // test/support/processes/command-timeout.ts reads this variable, because jest does not tell a test its timeout.
  process.env.TEST_TIMEOUT_MS = String(testTimeout);
  return {
    rootDir: ROOT,
    projects: projects.map(({ name, folder, phase, excluded = [] }) => ({
      displayName: name,
      rootDir: ROOT,
      runner: RUNNERS[phase],
      testMatch: [`<rootDir>/test/${folder}/**/*.spec.ts`],
      testPathIgnorePatterns: excluded.map((path) => `<rootDir>/test/${path}/`),
      testEnvironment: '<rootDir>/test/support/jest/environment.mjs',
      testEnvironmentOptions,
      // The tests run as native ES modules, because NestJS 12 is published in no other format.
      extensionsToTreatAsEsm: ['.ts'],
      transform: { '\\.ts$': ['@swc/jest', swcOptions] },
      resolver: '<rootDir>/test/support/jest/resolver.cjs',
    })),
    reporters: ['default', ['<rootDir>/test/support/jest/strict-reporter.mjs', { forbidsWarnings }]],
    testSequencer: '<rootDir>/test/support/jest/sequencer.mjs',
    testTimeout,
    workerGracefulExitTimeout: 10_000,
    // There is one worker more than there are cores, because the specs of the real-time phase mostly wait.
    maxWorkers: Math.min(availableParallelism() + 1, 8),
    maxConcurrency: 10,
    workerIdleMemoryLimit: '600MB',
    collectCoverageFrom: ['lib/**/*.ts'],
    coverageProvider: 'v8',
    coverageReporters: ['text', 'html'],
  };
}
