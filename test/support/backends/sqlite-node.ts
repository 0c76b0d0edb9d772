import { execFile } from 'node:child_process';
import { join, relative, sep } from 'node:path';
import { promisify } from 'node:util';
import { describe, expect, it } from '@jest/globals';
import { requireNodeWithSqlite } from '../../../tools/requirements.mjs';
import { COMMAND_TIMEOUT_MS } from '../processes/command-timeout.js';
import { ROOT } from '../repository/source.js';

const JEST = ['--experimental-vm-modules', '--disable-warning=ExperimentalWarning', 'node_modules/jest/bin/jest.js'];

/**
 * Describes tests that need `node:sqlite`. If the running Node has none, one test runs the whole spec file with a Node
 * that has it.
 */
export function describeWithSqlite(specFile: string, name: string, define: () => void): void {
  if (process.getBuiltinModule('node:sqlite') !== undefined) {
    describe(name, define);
    return;
  }
  it(`${name}: passes with a Node that has node:sqlite`, async () => {
    // The folder in `test` has the name of the test command that runs the file.
    const [command] = relative(join(ROOT, 'test'), specFile).split(sep);
    const args = [...JEST, '--config', `test/jest.${command}.config.js`, '--runInBand', '--runTestsByPath', specFile];
    const { stderr } = await promisify(execFile)(requireNodeWithSqlite(), args, {
      cwd: ROOT,
      timeout: COMMAND_TIMEOUT_MS,
    });
    expect(stderr).toMatch(/^Tests: +(\d+) passed, \1 total$/m);
  });
}
