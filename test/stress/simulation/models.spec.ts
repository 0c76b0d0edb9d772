import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { requireProgram } from '../../../tools/requirements.mjs';

jest.setTimeout(180_000);

const MODELS = join(import.meta.dirname, '../../../model');

/** How many states SPIN explored, and how many assertions failed. */
interface Verdict {
  readonly states: number;
  readonly errors: number;
}

describe('model', () => {
  let folder: string;
  beforeEach(() => {
    folder = mkdtempSync(join(tmpdir(), 'nestjs-locked-model-'));
  });
  afterEach(() => rmSync(folder, { recursive: true, force: true }));

  /** `level`: optimizing takes a second, which pays only for a search of all states. */
  function check(model: string, defined: readonly string[], level = '-O1'): Verdict {
    const run = (command: string, ...args: string[]): string =>
      execFileSync(command, args, {
        cwd: folder,
        encoding: 'utf8',
        timeout: 540_000,
        stdio: ['ignore', 'pipe', 'pipe'],
      });
    run(requireProgram('spin'), '-a', ...defined.map((name) => `-D${name}`), join(MODELS, model));
    run('cc', '-w', level, '-DSAFETY', '-o', 'pan', 'pan.c');
    // -E: a model that comes to its end is not an error.
    const output = run(join(folder, 'pan'), '-E', '-m200000');
    expect(output).not.toContain('max search depth too small');
    const number = (pattern: RegExp): number => Number(pattern.exec(output)![1]);
    return { states: number(/(\d+) states, stored/), errors: number(/errors: (\d+)/) };
  }

  it.each([
    {
      model: 'exclusion.pml',
      property: 'never has two holders, and never waits for a dead process',
      checks: ['ALIVE'],
    },
    {
      model: 'fencing.pml',
      property: 'accepts writes in the order of the grants, and loses none',
      checks: ['P2', 'SUM'],
    },
    {
      model: 'queue-edits.pml',
      property: 'never has two holders, and grants rising sequences',
      checks: [],
    },
  ])('$model $property', ({ model, checks }) => {
    const { states, errors } = check(model, checks);
    expect(errors).toBe(0);
    // A model that stops early has few states, and shows nothing.
    expect(states).toBeGreaterThan(100_000);
  });

  it.each([
    ['exclusion.pml', 'LEASE_FROM_REPLY'],
    ['exclusion.pml', 'NO_MARGIN'],
    ['exclusion.pml', 'HAND_OFF_LEASE_FROM_ARRIVAL'],
    ['exclusion.pml', 'HAND_OFF_OF_AN_EARLIER_STAY'],
    ['exclusion.pml', 'RELEASE_OF_ANOTHER_CLAIM'],
    ['exclusion.pml', 'HAND_OFF_TO_A_DEAD_PROCESS', 'ALIVE'],
    ['fencing.pml', 'NO_FENCING', 'P2'],
    ['fencing.pml', 'COUNTER_RESET', 'P2'],
    ['fencing.pml', 'FENCE_FOR_WRITES_ONLY', 'SUM'],
    ['fencing.pml', 'HANDED_OVER_WITH_ITS_TOKEN', 'SUM'],
    ['queue-edits.pml', 'JOIN_KEEPS_VERSION'],
    ['queue-edits.pml', 'JOIN_REPLACES_LINE'],
    ['queue-edits.pml', 'LEASE_FROM_REPEATED_JOIN'],
    ['queue-edits.pml', 'RENEW_KEEPS_VERSION'],
    ['queue-edits.pml', 'RENEW_WITHOUT_MATCH'],
    ['queue-edits.pml', 'RENEW_OF_ANOTHER_SEQUENCE'],
    ['queue-edits.pml', 'LEAVE_WITHOUT_MATCH'],
    ['queue-edits.pml', 'GRANT_DESPITE_UNCONFIRMED_WRITE'],
    ['queue-edits.pml', 'GRANT_OF_ANOTHER_SEQUENCE'],
    ['queue-edits.pml', 'LEASE_FROM_READ'],
    ['queue-edits.pml', 'MONOTONIC_CLOCK_ONLY'],
    ['queue-edits.pml', 'DROP_WITHOUT_HEARTBEAT'],
    ['queue-edits.pml', 'DROP_KEEPS_VERSION'],
    ['queue-edits.pml', 'EDIT_APPLIES_PARTLY'],
    ['queue-edits.pml', 'LEASE_FROM_REFUSED_EDIT'],
  ])('%s fails with the mistake %s', (model, ...defined) => {
    expect(check(model, defined, '-O0').errors).toBe(1);
  });

  it('fencing.pml keeps writes in order even if reads are not fenced', () => {
    expect(check('fencing.pml', ['FENCE_FOR_WRITES_ONLY', 'P2']).errors).toBe(0);
  });
});
