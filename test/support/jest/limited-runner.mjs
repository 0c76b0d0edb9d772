import TestRunner from 'jest-runner';

/**
 * Jest's runner with the option `maxWorkers`, which a project does not have. Even with 1, it uses a worker, so that jest
 * can replace a worker that has grown too large.
 */
export default class LimitedRunner extends TestRunner {
  constructor(globalConfig, context, { maxWorkers }) {
    super({ ...globalConfig, maxWorkers: Math.min(globalConfig.maxWorkers, maxWorkers) }, context);
  }
}
