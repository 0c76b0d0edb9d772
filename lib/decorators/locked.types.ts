import type { Observable } from 'rxjs';
import type { LockKeys } from '../core/lock-options.interface.js';
import type { LockBusyContext } from '../invocation/locked-options.interface.js';

/** The allowed results of a locked method. Others are refused, because the call may have to wait for the lock. */
export type Pending<Result = unknown> = PromiseLike<Result> | Observable<Result> | AsyncIterable<Result>;

export type LockableMethod = (...args: never[]) => Pending;

/** The value that a method resolves to, emits or yields. */
export type ResultOf<Method> = Method extends (...args: never[]) => infer Returned
  ? Returned extends Pending<infer Result>
    ? Result
    : never
  : never;

/**
 * The key of a lock: a string, a list of strings that are locked together, or a function of the method's arguments that
 * returns one of these. In a `function`, `this` is the instance.
 */
export type LockKey<Args extends readonly unknown[] = never[]> = LockKeys | ((this: never, ...args: Args) => LockKeys);

/** Any value. With this constraint, the compiler infers `'busy'` for `() => 'busy'`, and not `string`. */
export type Literal = string | number | bigint | boolean | {} | null | undefined | void;

/** The `Answer` of options in which `onBusy` is no function. */
export interface NoAnswer {
  readonly none: unique symbol;
}

/** The chosen `onBusy`, from what the compiler infers. If it infers nothing about one of them, that is its constraint. */
export type ChosenOf<Policy, Answer> = [Literal] extends [Answer]
  ? 'throw'
  : [NoAnswer, Answer] extends [Answer, NoAnswer]
    ? Policy
    : ('throw' extends Policy ? 'throw' : 'skip') | ((busy: LockBusyContext) => Answer);

/** The values of `onBusy` that fit a method. */
export type OnBusyOf<Method> = 'throw' | SkipOf<Method> | AnswerOf<Method>;

/** `'skip'` if the method can return undefined. A generator ends without an item. */
type SkipOf<Method> = Method extends (...args: never[]) => AsyncIterable<unknown>
  ? 'skip'
  : Returns<undefined> extends Returns<ResultOf<Method>>
    ? 'skip'
    : never;

/**
 * Compared in place of the value itself. Otherwise the compiler would decide nothing about a result with a type parameter,
 * such as `T | undefined`.
 */
type Returns<Value> = () => Value;

type AnswerOf<Method> = (busy: LockBusyContext) => ResultOf<Method> | PromiseLike<ResultOf<Method>> | StreamOf<Method>;

/** What `onBusy` may also return if the method returns an Observable or an async iterable. */
type StreamOf<Method> = Method extends (...args: never[]) => Observable<infer Result>
  ? Observable<Result>
  : Method extends (...args: never[]) => AsyncIterable<infer Result>
    ? AsyncIterable<Result>
    : never;

/** The result of `@Locked(…)`. It fits methods that have the arguments of the key function, and can wait for a lock. */
export interface LockedDecorator<Key = string, Chosen = 'throw', Signal = AbortSignal> {
  /** For `applyDecorators` and other code that needs a MethodDecorator. The types of the method are not checked. */
  <Name extends string | symbol, Method>(
    target: object,
    name: string extends Name ? Name : never,
    descriptor: TypedPropertyDescriptor<Method>,
  ): void;
  /** The compiler only compares types for the arguments, which also works with the type parameters of a generic class. */
  <
    Target extends ThisOf<Key> & ThisOf<Signal>,
    Args extends ArgumentsOf<Key> & ArgumentsOf<Signal>,
    Returned extends Pending,
  >(
    target: Target,
    name: string | symbol,
    descriptor: { readonly value?: ((...args: Args) => Returned) | undefined },
  ): [Chosen] extends [FittingOf<() => Returned, Chosen>] ? void : OnBusyMustReturnTheResultOfTheMethod;
}

/** A type that no decorator may return. So the compiler reports an error with its name. */
interface OnBusyMustReturnTheResultOfTheMethod {
  readonly withSkip: 'The method must be able to return undefined';
}

/** The type of `this` in the key function or the signal function. */
type ThisOf<Given> = Given extends (this: infer This, ...args: never[]) => unknown ? This : unknown;

/** The arguments that a method needs for the key function or the signal function, and any others behind them. */
type ArgumentsOf<Given> = Given extends (this: never, ...args: infer Wanted) => unknown
  ? [...Wanted, ...unknown[]]
  : unknown[];

/** The values of `onBusy` that fit, only of the same kind as the chosen one. */
type FittingOf<Method, Chosen> = Chosen extends 'throw'
  ? 'throw'
  : Chosen extends 'skip'
    ? SkipOf<Method>
    : AnswerOf<Method>;
