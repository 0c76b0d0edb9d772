import { isCi } from '../../../tools/requirements.mjs';

/**
 * The package cron reads the clock twice to compute a delay, and prints this if the tick passes in between. It shows
 * only that the machine is busy, and no test with a real clock can prevent it.
 */
const LATE_TICK = /^\[Cron\] Missed execution deadline /;

/**
 * Fails a CI run in which a test was skipped, unless `--testNamePattern` has selected the tests. With the option
 * `forbidsWarnings`, it also fails a CI run in which a test has called `console.warn` or `console.error`.
 */
export default class StrictReporter {
  #allowsSkips;
  #forbidsWarnings;
  #problems = [];

  constructor({ testNamePattern }, { forbidsWarnings }) {
    this.#allowsSkips = testNamePattern !== undefined;
    this.#forbidsWarnings = forbidsWarnings;
  }

  onTestFileResult({ path }, { testResults, console: output = [] }) {
    if (!isCi) return;
    for (const { status, fullName } of testResults) {
      if (status !== 'passed' && status !== 'failed' && !this.#allowsSkips) this.#problems.push(`skipped: ${fullName}`);
    }
    if (this.#forbidsWarnings && output.some(isWarning)) {
      this.#problems.push(`printed a warning: ${path}`);
    }
  }

  onRunComplete() {
    if (this.#problems.length > 0) console.error(this.getLastError().message);
  }

  getLastError() {
    return this.#problems.length > 0 ? new Error(['CI does not allow this:', ...this.#problems].join('\n')) : undefined;
  }
}

function isWarning({ type, message }) {
  return (type === 'warn' || type === 'error') && !LATE_TICK.test(message);
}
