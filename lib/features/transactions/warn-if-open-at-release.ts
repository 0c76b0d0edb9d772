import { AsyncResource } from 'node:async_hooks';
import { INTERNALS, type LockInternals, type OriginalLock } from '../../core/api/internals.js';
import type { Lock } from '../../core/api/lock.interface.js';
import { quote } from '../../errors/messages.js';
import type { SqlClient } from './clients/sql-client.interface.js';

/** There is a limit, because the name of an operation may contain an ID. */
const MAX_WARNINGS = 100;

/** The operations that have caused a warning, by the runtime of their lock manager. */
const reportedOperations = new WeakMap<object, Set<string | undefined>>();
/** The check of each lock's latest transaction. Fenced transactions run one at a time, and a leader has millions. */
const latestChecks = new WeakMap<LockInternals, () => boolean>();

/**
 * Emits a process warning if a key of the lock is released before the fenced transaction has ended, once for each
 * operation. The locks of test doubles are exempt, because a test may run in one transaction that it rolls back.
 *
 * @internal
 */
export function warnIfOpenAtRelease(lock: Lock, { isStillOpen }: SqlClient): void {
  if (isStillOpen === undefined || lock[INTERNALS].isFromTestDouble) return;
  // The object may be a proxy, which stands for another transaction in the async context of the release.
  const check = AsyncResource.bind(isStillOpen);
  for (const key of lock.keys) {
    const original = lock[INTERNALS].getOriginalLock(key);
    const isWatched = latestChecks.has(original);
    latestChecks.set(original, check);
    if (isWatched) continue;
    original.onOwnershipEnd((loss) => {
      if (loss === undefined && hasOpenTransaction(original)) warnOnce(original);
    });
  }
}

function hasOpenTransaction(lock: LockInternals): boolean {
  try {
    return latestChecks.get(lock)?.() === true;
  } catch {
    // A proxy may throw when its transaction has ended, and an error here would keep the key locked.
    return false;
  }
}

function warnOnce({ key, request: { operation }, runtime }: OriginalLock): void {
  const reported = reportedOperations.get(runtime) ?? new Set();
  if (reported.has(operation) || reported.size >= MAX_WARNINGS) return;
  reportedOperations.set(runtime, reported.add(operation));
  process.emitWarning(
    `${operation === undefined ? '' : `${operation}: `}Lock ${quote(key)} was released before its fenced transaction ` +
      'ended, so two callers can wait for each other. Lock the key in the code that opens and awaits the ' +
      'transaction, and set reentrant: true on the inner method.',
    'LockTransactionWarning',
  );
}
