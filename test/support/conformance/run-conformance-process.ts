import type { LockBackend } from '../../../lib/core/contract/lock-backend.interface.js';
import { LockManager } from '../../../lib/core/lock-manager.js';
import { LockConfigError } from '../../../lib/errors/lock-config.error.js';

/** The start of the argument in which the suite passes a `ProcessTask` to the child process, as JSON. */
export const TASK_ARGUMENT = '--conformance-task=';

/** The text that the child process prints after its last `await`. */
export const FINISHED_MESSAGE = 'The conformance process has finished its task.';

/** Describes what the child process does: it takes all keys at the same time. */
export interface ProcessTask {
  readonly keys: readonly string[];
  readonly leaseMs: number;
  readonly waitMs: number;
  /**
   * The method that takes the keys. All bodies of `run` end at once. Only `close` waits for the releases of
   * `acquire`, and the reservations of `reserve` are left in the store.
   */
  readonly method: 'run' | 'acquire' | 'reserve';
  /** Whether the process calls `close` at the end. */
  readonly usesClose: boolean;
}

/**
 * Runs the part of the conformance suite that needs its own process. Call it in the script that
 * `FullFixture.getChildProcessArgs` names, with a new backend that opens its own connections. Do nothing else in
 * that script, because the suite checks that the process exits by itself.
 *
 * @throws LockConfigError if the suite did not start this process.
 */
export async function runConformanceProcess(backend: LockBackend): Promise<void> {
  const json = process.argv.find((argument) => argument.startsWith(TASK_ARGUMENT))?.slice(TASK_ARGUMENT.length);
  if (json === undefined) {
    throw new LockConfigError(
      'The conformance suite did not start this process. Name the script in getChildProcessArgs of your fixture.',
    );
  }
  const { keys, leaseMs, waitMs, method, usesClose }: ProcessTask = JSON.parse(json);
  const manager = new LockManager({ backend, leaseMs, waitMs });
  if (method === 'run') await runTogether(manager, keys);
  else if (method === 'acquire')
    for (const lock of await Promise.all(keys.map((key) => manager.acquire(key)))) void lock.release();
  else await Promise.all(keys.map((key) => manager.reserve(key, { ttlMs: leaseMs, timeoutMs: waitMs })));
  if (usesClose) await manager.close();
  process.stdout.write(`${FINISHED_MESSAGE}\n`);
}

/**
 * Runs one body for each key, and ends all bodies when the last one has started. The bodies wait without a timer,
 * because a timer would keep the process alive in place of the backend.
 */
async function runTogether(manager: LockManager, keys: readonly string[]): Promise<void> {
  const endBodies: (() => void)[] = [];
  const body = (): Promise<void> =>
    new Promise((resolve) => {
      if (endBodies.push(resolve) === keys.length) for (const endBody of endBodies) endBody();
    });
  await Promise.all(keys.map((key) => manager.run(key, body)));
}
