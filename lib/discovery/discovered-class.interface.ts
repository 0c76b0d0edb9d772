import type { ClassMethod } from '../interop/providers.util.js';

/** The class of a controller, a provider, an enhancer or a middleware, with one of its instances. */
export interface DiscoveredClass {
  /** The name of the module. */
  readonly module: string;
  readonly prototype: object;
  /** The methods that have decorators. */
  readonly methods: readonly ClassMethod[];
  /** Undefined if Nest creates no instance at startup, as for a request-scoped class. */
  readonly instance: object | undefined;
  readonly isTransient: boolean;
}
