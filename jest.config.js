import { availableParallelism } from 'node:os';

const shared = {
  testEnvironment: '<rootDir>/test/environment.mjs',
  // Native ES modules: NestJS 12 is published as nothing else.
  extensionsToTreatAsEsm: ['.ts'],
  transform: {
    '\\.ts$': [
      '@swc/jest',
      {
        swcrc: false,
        module: { type: 'es6' },
        sourceMaps: 'inline',
        jsc: {
          target: 'es2022',
          parser: { syntax: 'typescript', decorators: true },
          transform: {
            legacyDecorator: true,
            decoratorMetadata: true,
            useDefineForClassFields: false,
            verbatimModuleSyntax: true,
          },
        },
      },
    ],
  },
  moduleNameMapper: {
    '^nestjs-locked$': '<rootDir>/lib/index.ts',
    '^nestjs-locked/([\\w/-]+)$': '<rootDir>/lib/$1/index.ts',
    // The source says `./lock.js`, as Node wants it, and has `./lock.ts`. Packages have what they say.
    '^(\\.{1,2}/.*)\\.js$': ['$1.js', '$1.ts'],
  },
};

const unit = ['core', 'memory', 'nest', 'overlaps', 'reports', 'testing', 'types'].map(
  (folder) => `<rootDir>/test/${folder}/`,
);
// The driver of ZooKeeper can be loaded only once in a process.
const zookeeper = '(zookeeper/[^/.]+|conformance/zookeeper|readme-code)\\.spec\\.ts$';
// Their replicas would wait for the processor beside other files, and would rightly be reported as silent.
const alone = '(dashboard/incidents|nest/jobs)\\.slow\\.spec\\.ts$';
const slow = '\\.slow\\.spec\\.ts$';

/** @type {import('jest').Config} */
export default {
  projects: [
    // No server needed.
    {
      ...shared,
      displayName: 'unit',
      testMatch: unit.map((folder) => `${folder}**/*.spec.ts`),
      testPathIgnorePatterns: [slow],
    },
    // What takes long or computes much, and tests that an everyday test covers in part.
    { ...shared, displayName: 'slow', testRegex: slow, testPathIgnorePatterns: [alone] },
    { ...shared, displayName: 'alone', testRegex: alone },
    { ...shared, displayName: 'zookeeper', testRegex: zookeeper },
    {
      ...shared,
      displayName: 'everyday',
      testRegex: '\\.spec\\.ts$',
      testPathIgnorePatterns: [...unit, slow, zookeeper],
    },
  ],
  testSequencer: '<rootDir>/test/sequencer.mjs',
  // Ends tests that hang, not tests on a busy machine.
  testTimeout: 600_000,
  // One more than there are cores, because most tests wait for a server or for a lease to end.
  maxWorkers: availableParallelism() + 1,
  maxConcurrency: 10,
  // A new process for each file, because it may load the driver of ZooKeeper. `npm test` spares the other files that.
  workerIdleMemoryLimit: 0,
};
