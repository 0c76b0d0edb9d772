import type { Wrap } from './wrap-method.util.js';

/** A wrapper that a method of a class needs. HandlerWrapper decides on which object the wrapper is defined. */
export interface MethodWrapping {
  readonly name: string;
  readonly purpose: 'client' | 'track';
  /** Whether a LockInterceptor of the class or a global one covers the method, regardless of its own decorators. */
  readonly isCoveredByClass?: boolean;
  readonly wrap: Wrap;
}
