import { writeSync } from 'node:fs';
import { relative } from 'node:path';
import { ROOT } from '../../../tools/requirements.mjs';

const FILE_COUNT = 10;

/** Prints the slowest test files of a run. */
export default class SlowestFilesReporter {
  #isWatching;

  constructor({ watch, watchAll }) {
    this.#isWatching = watch || watchAll;
  }

  onRunComplete(_, { testResults }) {
    if (this.#isWatching || testResults.length < 2) return;
    const rows = testResults
      .map(({ testFilePath, perfStats }) => ({
        path: relative(ROOT, testFilePath),
        ms: perfStats.end - perfStats.start,
      }))
      .toSorted((a, b) => b.ms - a.ms)
      .slice(0, FILE_COUNT)
      .map(({ path, ms }) => `${(ms / 1_000).toFixed(1).padStart(7)} s  ${path}`);
    // Jest prints its summary after the output of all other reporters, so the list waits for the end of the process.
    process.once('exit', () => writeSync(2, ['', 'Slowest files:', ...rows, ''].join('\n')));
  }
}
