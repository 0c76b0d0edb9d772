import { availableParallelism } from 'node:os';
import TestRunner from 'jest-runner';

/** Runs at most one test file for each core. */
export default class CpuRunner extends TestRunner {
  constructor(globalConfig, context) {
    super({ ...globalConfig, maxWorkers: Math.min(globalConfig.maxWorkers, availableParallelism()) }, context);
  }
}
