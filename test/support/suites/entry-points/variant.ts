import {
  applyDecorators,
  type ExecutionContext,
  type INestApplicationContext,
  Scope,
  type ScopeOptions,
  SetMetadata,
  UseGuards,
} from '@nestjs/common';
import { Locked, type LockKeysOrResolver, type LockModuleOptions } from 'nestjs-locked';
import { type LogCollector } from '../../applications/apps.js';
import { type Workload } from './workload.js';

/** Scopes of the class that has the method. */
const SCOPES = {
  singleton: { scope: Scope.DEFAULT },
  REQUEST: { scope: Scope.REQUEST },
  TRANSIENT: { scope: Scope.TRANSIENT },
  durable: { scope: Scope.REQUEST, durable: true },
} satisfies Record<string, ScopeOptions>;

export type ScopeName = keyof typeof SCOPES;

/** Scope of the tested class, and position of `@Locked` among the decorators of its method. */
export class Variant {
  readonly options: ScopeOptions;

  /** @param order undefined: without `@Locked`, to prove that the calls would run at once. */
  constructor(
    readonly scope: ScopeName,
    readonly order: 'above' | 'below' | undefined,
  ) {
    this.options = SCOPES[scope];
  }

  /** Returns the decorators of a method: `@Locked` above or below the others, and one whose metadata it must keep. */
  locked(key: LockKeysOrResolver, ...others: MethodDecorator[]): MethodDecorator {
    const lowestFirst: MethodDecorator[] = [SetMetadata('tag', 'kept'), ...others];
    if (this.order === 'above') lowestFirst.push(Locked(key));
    if (this.order === 'below') lowestFirst.unshift(Locked(key));
    return applyDecorators(...lowestFirst);
  }
}

/** Dependencies and options of a tested application. */
export interface AppContext {
  readonly workload: Workload;
  readonly log: LogCollector;
  /** URL of a Redis server. Empty if the entry point needs none. */
  readonly redis: string;
  /** Options of the LockModule. */
  readonly locks?: LockModuleOptions;
}

/** A running application in which Nest calls the tested method. */
export interface RunningEntryPoint {
  readonly app: INestApplicationContext;
  /** The class and the name of the method. */
  readonly handler: readonly [type: { prototype: object }, method: string];
  /** Calls the method. Resolves with the answer, or with undefined if the entry point gives none. */
  call(): Promise<unknown>;
  /** Sends a call that the guard of the method rejects. Missing if the entry point has no guards. */
  callUnauthorized?(): Promise<unknown>;
  close(): Promise<void>;
}

export interface EntryPoint {
  /** Creates the error that the second call throws. Default: an Error with the message `mine`. */
  readonly failure?: () => Error;
  /** Text that identifies the failure in the answers or in the log. Default: its message. */
  readonly shows?: string;
  /**
   * Scopes that Nest supports. Default: all but TRANSIENT, because Nest calls a transient handler on the bare
   * prototype, without its dependencies.
   */
  readonly scopes?: readonly ScopeName[];
  /** How many instances two calls use, if that differs from the default of the scope. */
  readonly workers?: Partial<Record<ScopeName, number>>;
  open(variant: Variant, appContext: AppContext): Promise<RunningEntryPoint>;
}

/** Name of a caller that the guard rejects. */
export const UNAUTHORIZED_CALLER = 'stranger';

/** Rejects the calls of `UNAUTHORIZED_CALLER`. */
export const CallerGuard = UseGuards({
  canActivate: (context: ExecutionContext) => getCallerName(context) !== UNAUTHORIZED_CALLER,
});

function getCallerName(context: ExecutionContext): unknown {
  switch (context.getType<string>()) {
    case 'http':
      return context.switchToHttp().getRequest<{ query: Record<string, unknown> }>().query['by'];
    case 'graphql':
      return context.getArgByIndex<Record<string, unknown>>(1)['by'];
    default:
      return context.getArgByIndex<Record<string, unknown>>(context.getType() === 'ws' ? 1 : 0)['by'];
  }
}
