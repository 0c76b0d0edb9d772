import { isCi } from '../../../tools/requirements.mjs';

/** Fails a CI run in which a test was skipped, unless `--testNamePattern` has selected the tests. */
export default class SkippedTestsReporter {
  #error;

  constructor({ testNamePattern }) {
    this.isEnabled = isCi && testNamePattern === undefined;
  }

  onRunComplete(_, { testResults }) {
    const skipped = testResults
      .flatMap((file) => file.testResults)
      .filter(({ status }) => status !== 'passed' && status !== 'failed');
    if (!this.isEnabled || skipped.length === 0) return;
    this.#error = new Error(`CI does not allow skipped tests:\n${skipped.map(({ fullName }) => fullName).join('\n')}`);
    console.error(this.#error.message);
  }

  getLastError() {
    return this.#error;
  }
}
