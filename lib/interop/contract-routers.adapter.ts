/*
 * The names of `@ts-rest/nest` (tested with version 3) and `@orpc/nest` (version 1) that this package relies on. With
 * both, a method of a controller returns the function that does the work, and an interceptor calls it afterwards.
 *
 * | Name                                                       | Used for                                    |
 * | ---------------------------------------------------------- | ------------------------------------------- |
 * | the exported `TsRestHandlerInterceptor`                    | recognizing a route of ts-rest              |
 * | the exported `ImplementInterceptor`                        | recognizing a route of oRPC                 |
 * | `method_route`, the name of a route that a router has made | finding the routes of a method for a router |
 */
import type { ClassMethod } from './providers.util.js';

/** A bundler may add an underscore or a number to the name of a class. */
const CONTRACT_INTERCEPTOR_NAME = /^_?(TsRestHandler|Implement)Interceptor\d*$/;

/** Returns whether an interceptor does the work of its route, after the method of the route has returned. */
export function isContractInterceptor(interceptor: object): boolean {
  return typeof interceptor === 'function' && CONTRACT_INTERCEPTOR_NAME.test(interceptor.name);
}

/** Returns whether a decorator for a whole router may have added `route` to the class, so that it calls `source`. */
export function isGeneratedFrom(route: ClassMethod, source: ClassMethod): boolean {
  return route.method.name === '' && route.name.startsWith(`${source.name}_`);
}
