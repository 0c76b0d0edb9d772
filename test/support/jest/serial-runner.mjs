import TestRunner from 'jest-runner';

/** Runs one test file at a time. It still uses a worker, so that jest can replace a worker that has grown too large. */
export default class SerialRunner extends TestRunner {
  constructor(globalConfig, context) {
    super({ ...globalConfig, maxWorkers: 1 }, context);
  }
}
