// `npm run typecheck` compiles this file, which is never run.
import { isLockError, type LockError, type LockErrorCode, type LossReason } from 'nestjs-locked';

export function getLossReason(error: unknown): LossReason | undefined {
  return isLockError(error) && error.code === 'LOCK_LOST' ? error.reason : undefined;
}

export function getWaitedMs(error: Error): number | undefined {
  return isLockError(error) && error.code === 'LOCK_NOT_ACQUIRED' ? error.waitedMs : undefined;
}

export function getReasonOfAnyError(error: unknown): unknown {
  // @ts-expect-error Only some errors have a reason.
  return isLockError(error) && error.reason;
}

export function toLockError(error: unknown): LockError | undefined {
  return isLockError(error) ? error : undefined;
}

// Each code belongs to one of the classes.
export function hasCode(error: unknown, code: LockErrorCode): boolean {
  if (!isLockError(error)) return false;
  const known: typeof error.code = code;
  return error.code === known;
}
