import type { Observable } from 'rxjs';
import type { LockKeys } from '../core/api/lock-options.interface.js';
import type { LockBusyContext } from '../invocation/locked-options.interface.js';

/** The return types that a locked method may have. They are all asynchronous, because a call may wait for the lock. */
export type AsyncResult<Result = unknown> = PromiseLike<Result> | Observable<Result> | AsyncIterable<Result>;

export type LockableMethod = (...args: never[]) => AsyncResult;

/** The value that a method resolves to, emits or yields. */
export type ResultValue<Method> = Method extends (...args: never[]) => infer Returned
  ? Returned extends AsyncResult<infer Result>
    ? Result
    : never
  : never;

/**
 * The `key` argument of `@Locked`: a string, a list of strings that are locked together, or a function that computes
 * one of these from the method's arguments. In a regular `function`, `this` is the instance.
 */
export type LockKeysOrResolver<Args extends readonly unknown[] = never[]> =
  LockKeys | ((this: never, ...args: Args) => LockKeys);

/**
 * The type of a parameter of a key function or a signal function that declares none. The compiler checks these
 * functions before it looks at the method. With `unknown`, `(order) => order.id` would not compile.
 */
// oxlint-disable-next-line typescript/no-explicit-any
type Undeclared = any;

/** Any function with this result. As the type of a method, it also matches parameters of the type `never`. */
export type AnyResolver<Result> = { resolve(this: Undeclared, ...args: Undeclared[]): Result }['resolve'];

/** Any value of the option `signal`. */
export type AnySignal = AbortSignal | AnyResolver<AbortSignal | undefined>;

/**
 * Matches any value. As a constraint, it makes the compiler infer the result of `() => 'busy'` as `'busy'` instead of
 * `string`.
 */
export type AnyLiteral = string | number | bigint | boolean | {} | null | undefined | void;

/** The default of the `Fallback` type parameter of `@Locked`. It means that `onBusy` is not a function. */
export interface NoFallback {
  readonly none: unique symbol;
}

/**
 * Reconstructs the type of the `onBusy` option from two inferred type parameters: `Policy` for a string, and `Fallback`
 * for the result of a function. If the compiler infers nothing for a type parameter, it may use the constraint of that
 * parameter. This case is treated as `'throw'`.
 */
export type InferredOnBusy<Policy, Fallback> = [AnyLiteral] extends [Fallback]
  ? 'throw'
  : [NoFallback, Fallback] extends [Fallback, NoFallback]
    ? Policy
    : ('throw' extends Policy ? 'throw' : 'skip') | ((busy: LockBusyContext) => Fallback);

/** The values of `onBusy` that are compatible with the return type of a method. */
export type AllowedOnBusy<Method> = 'throw' | AllowedSkip<Method> | AllowedFallback<Method>;

/**
 * Allows `'skip'` if the method may return undefined. Also allows it if the method returns an async iterable, because
 * an iterable can end without an item.
 */
type AllowedSkip<Method> = Method extends (...args: never[]) => AsyncIterable<unknown>
  ? 'skip'
  : Returns<undefined> extends Returns<ResultValue<Method>>
    ? 'skip'
    : never;

/**
 * Wraps a type in a function type for comparison. Without the wrapper, the compiler defers a conditional type whose
 * operand contains a type parameter, such as `T | undefined`.
 */
type Returns<Value> = () => Value;

/** An `onBusy` function whose result is compatible with the return type of a method. */
type AllowedFallback<Method> = (
  busy: LockBusyContext,
) => ResultValue<Method> | PromiseLike<ResultValue<Method>> | FallbackStream<Method>;

/** The stream that an `onBusy` function may return if the method returns an Observable or an async iterable. */
type FallbackStream<Method> = Method extends (...args: never[]) => Observable<infer Result>
  ? Observable<Result>
  : Method extends (...args: never[]) => AsyncIterable<infer Result>
    ? AsyncIterable<Result>
    : never;

/**
 * The decorator that `@Locked(…)` returns. It can be applied to an asynchronous method whose parameters match those of
 * the key function.
 */
export interface LockedDecorator<Key = string, OnBusyOption = 'throw', Signal = AbortSignal> {
  /** The overload for code that needs a MethodDecorator, such as `applyDecorators`. It does not check the method. */
  <Name extends string | symbol, Method>(
    target: object,
    name: string extends Name ? Name : never,
    descriptor: TypedPropertyDescriptor<Method>,
  ): void;
  /**
   * The overload for use as a decorator. It checks the arguments with constraints instead of conditional types, because
   * constraints also work with the type parameters of a generic class.
   */
  <
    Target extends RequiredThis<Key> & RequiredThis<Signal>,
    Args extends RequiredArguments<Key> & RequiredArguments<Signal>,
    Returned extends AsyncResult,
  >(
    target: Target,
    name: string | symbol,
    descriptor: { readonly value?: ((...args: Args) => Returned) | undefined },
  ): [OnBusyOption] extends [AllowedOnBusyOfKind<() => Returned, OnBusyOption>]
    ? void
    : OnBusyMustReturnTheResultOfTheMethod;
  /** The overload for a mistake. Without it, the compiler would explain at length why each overload does not match. */
  <Returned>(
    target: object,
    name: string | symbol,
    descriptor: MismatchedDescriptor<Returned>,
  ): [Returned] extends [AsyncResult] ? KeyFunctionMustFitTheParametersOfTheMethod : LockedMethodMustBeAsynchronous;
}

/**
 * Matches the descriptor of any method. The compiler first tries all overloads with a stricter comparison, which a
 * method with a parameter of type `any` does not pass. The optional property makes this type fail that comparison, too.
 */
interface MismatchedDescriptor<Returned> {
  readonly value?: ((...args: never) => Returned) | undefined;
  readonly absent?: never;
}

// These are invalid return types for a decorator. The compiler prints the name, which serves as the error message.
interface OnBusyMustReturnTheResultOfTheMethod {
  readonly withSkip: 'The method must be able to return undefined';
}
interface KeyFunctionMustFitTheParametersOfTheMethod {
  readonly also: 'The type of this, and the parameters of a signal function';
}
interface LockedMethodMustBeAsynchronous {
  readonly returns: 'A promise, an Observable or an async iterable';
}

/** The declared type of `this` in the key function or the signal function. */
type RequiredThis<Resolver> = Resolver extends (this: infer This, ...args: never[]) => unknown
  ? unknown extends This
    ? unknown
    : This
  : unknown;

/**
 * The parameters that a method must have, because the key function or the signal function expects them. The method may
 * have further parameters.
 */
type RequiredArguments<Resolver> = Resolver extends (this: never, ...args: infer Args) => unknown
  ? [...Args, ...unknown[]] | [...DeclaredArguments<Args>, ...unknown[]]
  : unknown[];

/**
 * Removes the last parameters as long as their type is `any`, because they may be optional in the method. The compiler
 * cannot decide this for the type parameter of a class, so `RequiredArguments` also accepts the whole list.
 */
type DeclaredArguments<Args extends readonly unknown[]> = Args extends readonly [...infer Others, infer Last]
  ? 0 extends 1 & Last
    ? DeclaredArguments<Others>
    : Args
  : Args;

/** Like `AllowedOnBusy`, but limited to the kind of value that was passed: `'throw'`, `'skip'` or a function. */
type AllowedOnBusyOfKind<Method, OnBusyOption> = OnBusyOption extends 'throw'
  ? 'throw'
  : OnBusyOption extends 'skip'
    ? AllowedSkip<Method>
    : AllowedFallback<Method>;
