import { type TracingChannel, tracingChannel } from 'node:diagnostics_channel';
import { INTERNALS } from '../api/internals.js';
import type { EventOrigin } from '../api/lock-event.interface.js';
import type { Lock } from '../api/lock.interface.js';

/**
 * The context object that the subscribers of a tracing channel receive for one call. Node adds `result` or `error` when
 * the call has settled.
 */
export interface LockTrace extends EventOrigin {
  readonly keys: readonly string[];
  /** The caller's `operation` option, such as `'Orders.ship'`. */
  readonly operation: string | undefined;
  /** Whether the call is that of a candidate for the leadership. */
  readonly isLeader: boolean;
  /** How long the caller is willing to wait, in milliseconds. */
  readonly waitMs: number;
  /** The lock that is held. It is set only on the `hold` channel. */
  readonly lock?: Lock;
  /** The acquired Lock on the `acquire` channel, and the return value of the body on the `hold` channel. */
  readonly result?: unknown;
  readonly error?: unknown;
  /**
   * A subscriber of `start` may set this function, which then runs the traced call, for example in the context of a
   * span. `bindStore` cannot do that for OpenTelemetry, whose AsyncLocalStorage is private.
   *
   * @internal
   */
  [INTERNALS]?: <T>(call: () => T) => T;
}

/**
 * The two tracing channels of `node:diagnostics_channel`, for tools that create spans:
 * - `nestjs-locked:acquire` covers the time from the call until the lock is acquired or the call fails.
 * - `nestjs-locked:hold` covers a `run` call from the acquisition until the body has ended and the release has
 *   completed. If the call does not wait for the release, the trace ends when the release is sent.
 *
 * Unlike a lock event, the `start` event of a tracing channel is published in the async context of the caller. An
 * AsyncLocalStorage that is bound to the channel is therefore available during the whole call, and spans that a body
 * starts become children of the call's span.
 *
 * @internal
 */
// Both type arguments are the same, because the type declarations of Node 26 swap the two type parameters.
export const acquireChannel = tracingChannel<LockTrace, LockTrace>('nestjs-locked:acquire');
/** @internal */
export const holdChannel = tracingChannel<LockTrace, LockTrace>('nestjs-locked:hold');

/**
 * Runs `call`, and publishes its start and its end on a tracing channel.
 *
 * @internal
 */
export function traceCall<T>(
  channel: TracingChannel<LockTrace, LockTrace>,
  trace: LockTrace,
  call: () => Promise<T>,
): Promise<T> {
  return channel.tracePromise(() => trace[INTERNALS]?.(call) ?? call(), trace);
}
