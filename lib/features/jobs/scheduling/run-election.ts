import { Logger } from '@nestjs/common';
import type { LeaderOptions } from '../../../core/api/lock-options.interface.js';
import type { Lock } from '../../../core/api/lock.interface.js';
import type { LockManager } from '../../../core/lock-manager.js';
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
    .runAsLeader(key, options, (lock) => runLeadershipHooks(leader, lock, logger))
    .catch((error: unknown) => logger.error(error));
}

/**
 * Calls `onLeadershipAcquired`, and waits until `lock.signal` aborts or the hook fails. Then calls `onLeadershipLost`.
 * The two hooks never overlap, so the second one can stop everything that the first one started.
 */
async function runLeadershipHooks(leader: Leader, lock: Lock, logger: Logger): Promise<void> {
  const quotedKey = quote(lock.key);
  const aborted = new Promise<void>((resolve) => onAbort(lock.signal, () => resolve()));
  logger.log(`Leads ${quotedKey}`);
  try {
    await leader.onLeadershipAcquired(lock);
    await aborted;
  } finally {
    try {
      await leader.onLeadershipLost?.(lock);
    } catch (error) {
      // Log the error instead of throwing it, because it would replace an error from `onLeadershipAcquired`.
      logger.error(error);
    }
    logger.log(`No longer leads ${quotedKey}`);
  }
}
