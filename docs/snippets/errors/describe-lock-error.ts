import { LockBackendError, LockLostError, LockNotAcquiredError } from 'nestjs-locked';

export function describeLockError(error: unknown): string {
  if (error instanceof LockNotAcquiredError) {
    return `The lock is busy: ${error.ahead} ahead after ${error.waitedMs} ms`;
  }
  if (error instanceof LockLostError) return `The lock was lost: ${error.reason}`;
  if (error instanceof LockBackendError) return `The backend failed: ${error.message}`;
  throw error;
}
