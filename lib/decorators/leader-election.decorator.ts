import { setTimeout as sleep } from 'node:timers/promises';
import { Logger, type Type } from '@nestjs/common';
import type { LockManager } from '../core/lock-manager.js';
import type { LeaderOptions } from '../core/lock-options.interface.js';
import type { Lock } from '../core/lock.interface.js';
import { onAbort } from '../core/utils/abort.js';
import { assertKnownOptions } from '../core/utils/validate-options.js';
import { quote } from '../errors/messages.js';
import { addBootstrapHook } from '../invocation/inject-lock-service.util.js';
import { captureConfigError, resolveLockedOptions } from '../invocation/resolve-invocation.js';
import { DEFAULT_MODULE_NAME } from '../lock.constants.js';
import type {
  LeaderElectionOptions,
  OnLeadershipAcquired,
  OnLeadershipLost,
} from '../scheduling/leader-election.interface.js';

/** The delay before a replica competes again after its `onLeadershipAcquired` failed, in milliseconds. */
const RETRY_DELAY_MS = 1_000;

type Leader = OnLeadershipAcquired & Partial<OnLeadershipLost>;

const KNOWN_OPTIONS: Record<keyof LeaderElectionOptions, true> = { leaseMs: true, service: true };

/**
 * Elects one replica of the application as the leader, for as long as that replica runs. Apply it to a provider that
 * implements `onLeadershipAcquired(lock)`, and also `onLeadershipLost(lock)` if the provider has work to stop:
 *
 * ```ts
 * @Injectable()
 * @LeaderElection('invoices')
 * export class InvoiceSender implements OnLeadershipAcquired, OnLeadershipLost { … }
 * ```
 *
 * Each replica joins the election when its application has started. If the leader shuts down gracefully, the next
 * replica takes over when `onLeadershipLost` has finished, or after `drainMs` at the latest. If the leader crashes, the
 * next replica takes over when the lease has expired. A leader that is paused for longer than its lease may not know
 * yet that it was replaced. So check `lock.held`, or use `lock.fencingToken`, before a step that must not happen twice.
 *
 * A request-scoped provider never becomes the leader, because Nest does not call its lifecycle hooks. A subclass that
 * overrides `onApplicationBootstrap` must call `super.onApplicationBootstrap()`.
 *
 * @param key The key of the lock. At most one provider with this key is the leader at a time.
 * @throws LockConfigError at startup if there is no LockModule, or if the key or an option is invalid.
 */
export function LeaderElection(
  key: string,
  options: LeaderElectionOptions = {},
): (target: Type<OnLeadershipAcquired>) => void {
  return ({ name, prototype }) => {
    const { service = DEFAULT_MODULE_NAME, ...leaderOptions } = options;
    addBootstrapHook(prototype as object, service, name, (instance, locks) => {
      const configError =
        captureConfigError(name, () => assertKnownOptions(options, KNOWN_OPTIONS)) ??
        resolveLockedOptions(name, key, options).configError;
      if (configError !== undefined) throw configError;
      void runElection(locks, key, instance as Leader, { operation: name, ...leaderOptions });
    });
  };
}

/** Competes for leadership until the application shuts down. If an error occurs, logs it and competes again. */
async function runElection(locks: LockManager, key: string, leader: Leader, options: LeaderOptions): Promise<void> {
  const logger = new Logger(leader.constructor.name);
  for (let isFinished = false; !isFinished;) {
    try {
      await locks.runAsLeader(key, (lock) => runLeadershipHooks(leader, lock, logger), options);
      isFinished = true;
    } catch (error) {
      logger.error(error);
      await sleep(RETRY_DELAY_MS, undefined, { ref: false });
    }
  }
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
