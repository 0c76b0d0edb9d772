import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { describe, expect, it } from '@jest/globals';
import { requireNodeWithSqlite } from '../../tools/requirements.mjs';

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
    const args = [...JEST, '--config', 'jest.all.config.js', '--runTestsByPath', specFile];
    const child = spawn(requireNodeWithSqlite(), args, { cwd: join(import.meta.dirname, '../..'), timeout: 540_000 });
    const [stdout, stderr] = await Promise.all([text(child.stdout), text(child.stderr)]);
    expect(stdout + stderr).toMatch(/^Tests: +(\d+) passed, \1 total$/m);
  });
}
