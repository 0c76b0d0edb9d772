import { walkPrototypeChain } from '../interop/wrap-method.util.js';
import { getLockDeclarations, type LockDeclaration } from '../invocation/lock-declaration.util.js';

/** Returns the declaration of a class or an instance that is a LockInterceptor, or extends one. */
export function findInterceptorDeclaration(interceptor: object | undefined): LockDeclaration | undefined {
  const start = (typeof interceptor === 'function' ? interceptor.prototype : interceptor) as object | undefined;
  return walkPrototypeChain(start ?? null)
    .flatMap(getLockDeclarations)
    .find(({ isInterceptor }) => isInterceptor);
}

export function isLockInterceptor(interceptor: object | undefined): boolean {
  return findInterceptorDeclaration(interceptor) !== undefined;
}

/** Explains why a handler for a stream of a gRPC client cannot have a lock. */
export function describeGrpcStreamProblem(handlerName: string): string {
  return (
    `${handlerName} receives a stream from a gRPC client, so a lock on it could lose messages, or end before they are ` +
    'handled. Lock a method of a service, and call it for each message. If a LockInterceptor covers other handlers ' +
    'too, exclude this one with its option when.'
  );
}
