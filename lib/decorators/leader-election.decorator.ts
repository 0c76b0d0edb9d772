import { setTimeout as sleep } from 'node:timers/promises';
import { Logger, type Type } from '@nestjs/common';
import type { LockManager } from '../core/lock-manager.js';
import type { Lock } from '../core/lock.interface.js';
import type { LeaderOptions } from '../core/lock-options.interface.js';
import { onAbort } from '../core/utils/abort.js';
import { assertKnownOptions } from '../core/utils/validate-options.js';
import { quote } from '../errors/messages.js';
import { onStart } from '../invocation/lock-service-injection.util.js';
import { problemOf, readTerms } from '../invocation/resolve-invocation.js';
import { DEFAULT_NAME } from '../lock.constants.js';
import type {
  LeaderElectionOptions,
  OnLeadershipAcquired,
  OnLeadershipLost,
} from '../scheduling/leader-election.interface.js';

/** How long a replica waits before it competes again, if its `onLeadershipAcquired` failed, in milliseconds. */
const RETRY_MS = 1_000;

type Leader = OnLeadershipAcquired & Partial<OnLeadershipLost>;

const OPTIONS: Record<keyof LeaderElectionOptions, true> = { leaseMs: true, service: true };

/**
 * Lets one replica of the application lead, for as long as it lives. Put it on a provider with the method
 * `onLeadershipAcquired(lock)`, and with `onLeadershipLost(lock)` if it has to stop something:
 *
 * ```ts
 * @Injectable()
 * @LeaderElection('invoices')
 * export class InvoiceSender implements OnLeadershipAcquired, OnLeadershipLost { … }
 * ```
 *
 * All replicas compete when the application has started. After an orderly shutdown, the next replica leads when
 * `onLeadershipLost` has ended, and at the latest after `drainMs`. After a crash, it leads when the lease of the old leader
 * has expired. A leader that is paused for longer than its lease may not know yet that another one leads. So check
 * `lock.held`, or use `lock.fencingToken`, before a step that must not happen twice.
 *
 * Nest calls no hooks of request-scoped providers, so they never lead. A subclass with an `onApplicationBootstrap` of its own
 * has to call that of its base class.
 *
 * @param key the leaders of one key exclude each other.
 *
 * @throws LockConfigError at start-up if there is no LockModule, or if the key or an option is wrong.
 */
export function LeaderElection(
  key: string,
  options: LeaderElectionOptions = {},
): (target: Type<OnLeadershipAcquired>) => void {
  return ({ name, prototype }) => {
    const { service = DEFAULT_NAME, ...terms } = options;
    onStart(prototype as object, service, name, (instance, locks) => {
      const problem =
        problemOf(name, () => assertKnownOptions(options, OPTIONS)) ?? readTerms(name, key, options).problem;
      if (problem !== undefined) throw problem;
      void compete(locks, key, instance as Leader, { operation: name, ...terms });
    });
  };
}

/** Leads whenever it can, until the application shuts down. */
async function compete(locks: LockManager, key: string, leader: Leader, options: LeaderOptions): Promise<void> {
  const logger = new Logger(leader.constructor.name);
  for (let isOver = false; !isOver;) {
    try {
      await locks.runAsLeader(key, (lock) => serve(leader, lock, logger), options);
      isOver = true;
    } catch (error) {
      logger.error(error);
      await sleep(RETRY_MS, undefined, { ref: false });
    }
  }
}

/**
 * Leads until the signal of the lock aborts, or until `onLeadershipAcquired` fails. Calls `onLeadershipLost` after
 * `onLeadershipAcquired` has ended, so that it can stop all that the other hook has started.
 */
async function serve(leader: Leader, lock: Lock, logger: Logger): Promise<void> {
  const key = quote(lock.key);
  const mustStop = new Promise<void>((resolve) => onAbort(lock.signal, () => resolve()));
  logger.log(`Leads ${key}`);
  try {
    await leader.onLeadershipAcquired(lock);
    await mustStop;
  } finally {
    try {
      await leader.onLeadershipLost?.(lock);
    } catch (error) {
      // Not thrown, because it would hide an error of the other hook.
      logger.error(error);
    }
    logger.log(`No longer leads ${key}`);
  }
}
