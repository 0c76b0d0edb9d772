import type { CallHandler, ExecutionContext, NestInterceptor } from '@nestjs/common';
import { wrapMethod } from '../interop/wrap-method.util.js';

/** The ExecutionContext that Nest has created for a request, by the objects of `getRequestObjects`. */
const originalContexts = new WeakMap<object, ExecutionContext>();

/**
 * Records the context of each request before an override of `intercept` gets it. That object identifies the request to
 * all interceptors, but the override may pass another one to `super`, such as a GqlExecutionContext.
 */
export function recordOriginalContexts(interceptor: NestInterceptor): void {
  wrapMethod(interceptor, 'intercept', 'context', (intercept) => {
    return function (...args) {
      const [context, next] = args as Parameters<NestInterceptor['intercept']>;
      for (const object of getRequestObjects(context, next)) originalContexts.set(object, context);
      return intercept.apply(this, args);
    };
  });
}

/** Returns the recorded context for the arguments of `super.intercept`, or `context` if there is none. */
export function getOriginalContext(context: ExecutionContext, next: CallHandler): ExecutionContext {
  const recorded = getRequestObjects(context, next).map((object) => originalContexts.get(object));
  return recorded.find((original) => original !== undefined) ?? context;
}

/** Returns objects that belong to only one request. A unit test may pass incomplete arguments. */
function getRequestObjects(context: Partial<ExecutionContext> | undefined, next: CallHandler | undefined): object[] {
  // A GqlExecutionContext hides the list of arguments. The fourth one, `info`, is created for each call of a resolver.
  const args: unknown = context?.getType?.<string>() === 'graphql' ? context.getArgByIndex?.(3) : context?.getArgs?.();
  return [next, args].filter((value) => typeof value === 'object' && value !== null);
}
