import type { ExecutionContext } from '@nestjs/common';
import type { LockedOptions, LockSignal, OnBusy } from '../invocation/locked-options.interface.js';

/** Options of `LockInterceptor`: those of `@Locked`, and `when`. All durations are in milliseconds. */
export interface LockInterceptorOptions extends LockedOptions<OnBusy, LockSignal<[context: ExecutionContext]>> {
  /**
   * Decides whether a request needs the lock. If it returns false, the key function is not called, and the handler runs
   * as it would without the interceptor. For any result but true or false, the request fails with LockConfigError.
   * Default: every request needs the lock.
   */
  readonly when?: ((context: ExecutionContext) => boolean) | undefined;
}
