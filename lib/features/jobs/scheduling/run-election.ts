import { Logger } from '@nestjs/common';
import { INTERNALS } from '../../../core/api/internals.js';
import type { LeaderOptions } from '../../../core/api/lock-options.interface.js';
import type { Lock } from '../../../core/api/lock.interface.js';
import type { LockManager } from '../../../core/lock-manager.js';
import { getLeaderStopTimeoutMs } from '../../../core/run-as-leader.js';
import { LockLostError } from '../../../errors/lock-lost.error.js';
import { quote } from '../../../errors/messages.js';
import { onAbort } from '../../../utils/abort.js';
import type { OnLeadershipAcquired, OnLeadershipLost } from './leader-election.interface.js';

export type Leader = OnLeadershipAcquired & Partial<OnLeadershipLost>;

/** Competes for leadership until the application shuts down. */
export async function runElection(
  locks: LockManager,
  key: string,
  leader: Leader,
  options: LeaderOptions,
): Promise<void> {
  const logger = new Logger(leader.constructor.name);
  await locks
    .runAsLeader(key, options, (lock) => runLeadershipHooks(locks, leader, lock, logger))
    .catch((error: unknown) => logger.error(error));
}

/**
 * Calls `onLeadershipAcquired`, and waits until `lock.signal` aborts or the hook fails. Then calls `onLeadershipLost`,
 * which can therefore stop everything that the first hook has started.
 *
 * If the leader's code has seen `lock.held` as false, its loop may have ended on that. So the term then ends too, but
 * only when the first hook has returned, because a pending hook may ignore the signal and would keep the key.
 *
 * The hooks overlap only if the first one is overdue. The second one is then called one more time, before the first has
 * returned, because it may be what ends that hook.
 */
async function runLeadershipHooks(locks: LockManager, leader: Leader, lock: Lock, logger: Logger): Promise<void> {
  const quotedKey = quote(lock.key);
  const aborted = new Promise<void>((resolve) => onAbort(lock.signal, () => resolve()));
  const seenAsNotHeld = new Promise<void>((resolve) => lock[INTERNALS].onSeenAsNotHeld(resolve));
  const start = async (): Promise<unknown> => leader.onLeadershipAcquired(lock);
  const stop = async (): Promise<void> => {
    try {
      await leader.onLeadershipLost?.(lock);
    } catch (error) {
      // Log the error instead of throwing it, because it would replace an error from `onLeadershipAcquired`.
      logger.error(error);
    }
  };
  logger.log(`Leads ${quotedKey}`);
  try {
    const started = start();
    if (await becomesOverdue(locks, lock, started)) {
      logger.error(
        `${leader.constructor.name}.onLeadershipAcquired() has not returned, although this replica no longer leads ` +
          `${quotedKey}. The replica does not compete again until the hook returns. Return from it when lock.signal ` +
          'aborts. If its last step needs more time, increase drainMs.',
      );
      await stop();
    }
    // No timer ends this wait. The hook may only be asleep, and its loop would then run beside that of the next term.
    await started;
    await Promise.race([aborted, seenAsNotHeld]);
    if (!lock.signal.aborted) lock[INTERNALS].requestStop(new LockLostError(lock.key, 'clock-jump'));
    await aborted;
  } finally {
    await stop();
    logger.log(`No longer leads ${quotedKey}`);
  }
}

/**
 * Resolves to true if `hook` is still pending `drainMs`, and at least 10 s, after the lock was lost or released, or
 * when the lock manager closes. Resolves to false if it settles before that.
 */
async function becomesOverdue(locks: LockManager, lock: Lock, hook: Promise<unknown>): Promise<boolean> {
  const { drainMs, onClose, taskRuntime } = locks[INTERNALS];
  const cleanups: (() => void)[] = [];
  try {
    return await new Promise<boolean>((resolve) => {
      const startTimer = (): void => {
        const timer = taskRuntime.clock.setTimeout(() => resolve(true), getLeaderStopTimeoutMs(drainMs));
        cleanups.push(() => timer.cancel());
      };
      cleanups.push(lock[INTERNALS].onOwnershipEnd(startTimer));
      cleanups.push(onClose(() => resolve(true)));
      void Promise.allSettled([hook]).then(() => resolve(false));
    });
  } finally {
    for (const cleanup of cleanups) cleanup();
  }
}
