import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { addTag, defineSingleCase } from '../../../../lib/testing/conformance/conformance-case.js';
import type { LockCase, LockTestContext } from '../lock-test-context.js';
import { FINISHED_MESSAGE, type ProcessTask, TASK_ARGUMENT } from '../run-conformance-process.js';

/** The number of locks that the child process releases at once. It is more than a backend has connections. */
const LOCK_COUNT = 200;
/** The number of reservations that the child process makes at once. A store may start a cleanup after so many. */
const RESERVATION_COUNT = 40;

/** Tests in a child process that an awaited call keeps the process alive, and that nothing else does. */
export const processExitCases: LockCase[] = [
  defineSingleCase('a process continues after many calls of run, and exits without close', (context) =>
    assertFinishesAndExits(context, { method: 'run', usesClose: false }),
  ),

  defineSingleCase('a process continues after many calls of run, and exits after close', (context) =>
    assertFinishesAndExits(context, { method: 'run', usesClose: true }),
  ),

  defineSingleCase('a process continues after close has waited for many releases, and exits', (context) =>
    assertFinishesAndExits(context, { method: 'acquire', usesClose: true }),
  ),

  ...addTag<LockTestContext>(
    'reservations',
    defineSingleCase('reservations do not keep the process that made them alive', (context) =>
      assertFinishesAndExits(context, { method: 'reserve', usesClose: false }),
    ),
  ),
];

/**
 * Runs a task in a child process. The leases outlast the case, so the teardown notices each lock that the process has
 * not released.
 */
async function assertFinishesAndExits(
  context: LockTestContext,
  calls: Pick<ProcessTask, 'method' | 'usesClose'>,
): Promise<void> {
  context.assertRealTime();
  const args = context.fixture.getChildProcessArgs?.();
  assert.ok(args, 'The case needs a child process. Add getChildProcessArgs to the fixture, or list the case in skip.');
  const keys =
    calls.method === 'reserve'
      ? Array.from({ length: RESERVATION_COUNT }, () => context.createReservableKey())
      : Array.from({ length: LOCK_COUNT }, () => context.createKey());
  const task: ProcessTask = { ...calls, keys, leaseMs: context.longLeaseMs, waitMs: context.waitTimeoutMs };
  const child = spawn(process.execPath, [...args, TASK_ARGUMENT + JSON.stringify(task)]);
  let output = '';
  let hasExited = false;
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (data: Buffer) => (output += data.toString()));
  child.on('error', (error) => (output += String(error)));
  child.on('close', () => (hasExited = true));
  try {
    const hasFinished = (): boolean => output.includes(FINISHED_MESSAGE);
    const isOver = (): boolean => hasFinished() || hasExited;
    await context.waitUntil('the process finishes its task', isOver, 3 * context.waitTimeoutMs);
    assert.ok(hasFinished(), `the process exited with code ${child.exitCode} before the end of its task\n${output}`);
    await context.waitUntil('the process exits by itself', () => hasExited);
    assert.equal(child.exitCode, 0, `the exit code of the process\n${output}`);
  } finally {
    child.kill('SIGKILL');
  }
}
