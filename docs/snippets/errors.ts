import { LockBackendError, LockLostError, LockModule, LockNotAcquiredError } from 'nestjs-locked';

// #region errors
export function explain(error: unknown): string {
  if (error instanceof LockNotAcquiredError) return `busy: ${error.ahead} ahead after ${error.waitedMs} ms`;
  if (error instanceof LockLostError) return `the lock was lost while it ran: ${error.reason}`;
  if (error instanceof LockBackendError) return `did not run, the backend failed: ${error.message}`;
  throw error; // an error of your own code
}
// #endregion

export const answeringModule = [
  // #region answer
  LockModule.forRoot({
    errorResponseFactory: (error, usual) => (error instanceof LockNotAcquiredError ? { ...usual, status: 409 } : usual),
  }),
  // #endregion
];
