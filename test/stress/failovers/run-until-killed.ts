import { join } from 'node:path';
import { expect } from '@jest/globals';
import { TestProcess } from '../../support/processes/test-process.js';
import { until } from '../../support/time/until.js';

/** Runs a program of this folder, and resolves when it has killed itself. */
export async function runUntilKilled(program: string, argument: string): Promise<void> {
  const replica = new TestProcess(join(import.meta.dirname, program), [argument]);
  try {
    await until('the replica has ended', () => !replica.isAlive);
    expect({ exit: replica.exit, output: replica.lines }).toMatchObject({ exit: 'SIGKILL' });
  } finally {
    await replica.stop();
  }
}
