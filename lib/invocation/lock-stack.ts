import type { Lock } from '../core/api/lock.interface.js';
import { type LockContext, lockContextStorage } from '../core/handles/lock-context.js';
import type { LockHandle } from '../core/handles/lock-handle.js';

/** The place of a lock among the decorators and interceptors of one method. */
export interface StackPosition {
  /** Identifies a decorator by its LockDeclaration, and an interceptor by the ExecutionContext of its request. */
  readonly id?: object;
  /** The IDs that the next lower lock may have. Any other lock that is requested under this one is a nested call. */
  readonly lowerIds: readonly object[];
}

/** A lock that a call has acquired on its way to a lower lock of the same method. */
interface UpperLock {
  readonly lock: LockHandle;
  readonly context: LockContext;
  readonly ignoresLoss: boolean;
  readonly lowerIds: StackPosition['lowerIds'];
}

/** Such locks, from the top. */
export type LockStack = readonly UpperLock[];

const EMPTY_STACK: LockStack = [];
/** Each stack by its lowest lock. */
const stacks = new WeakMap<Lock, LockStack>();

/** Returns the locks that the running call has acquired above a position. */
export function findUpperLocks({ id }: StackPosition): LockStack {
  const lock = lockContextStorage.getStore()?.lock;
  const stack = lock && stacks.get(lock);
  return id !== undefined && stack?.at(-1)?.lowerIds.includes(id) ? stack : EMPTY_STACK;
}

/**
 * Ties a lock that was just acquired to the upper locks of its method, and calls `body` if all of them are held.
 *
 * @throws LockLostError if an upper lock has ended during the wait for this one.
 */
export function runOnStack(
  upperLocks: LockStack,
  acquired: Lock,
  { ignoresLoss, lowerIds }: Pick<UpperLock, 'ignoresLoss' | 'lowerIds'>,
  body: (lock: Lock) => unknown,
): unknown {
  const context = lockContextStorage.getStore();
  // A mock of LockService may pass an object of its own.
  if (context?.lock === undefined || context.lock !== acquired) return body(acquired);
  const { lock } = context;
  const stack = [...upperLocks, { lock, context, ignoresLoss, lowerIds }];
  if (lowerIds.length > 0) stacks.set(lock, stack);
  for (const upper of upperLocks) {
    context.extendTo(upper.context);
    lock.stackOn(upper.lock, upper);
  }
  if (upperLocks.every((upper) => upper.lock.isConfirmed)) return body(lock);
  return Promise.all(upperLocks.map((upper) => renewUnlessHeld(upper.lock))).then(() => {
    for (const each of stack) each.lock.assertHeld();
    return body(lock);
  });
}

/** Confirms a lock after a clock jump. That takes two renewals if one was already in flight. */
async function renewUnlessHeld(lock: LockHandle): Promise<void> {
  for (let count = 0; count < 2 && !lock.isConfirmed && lock.loss === undefined; count += 1) await lock.renewAndWait();
}
