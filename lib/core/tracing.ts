import { tracingChannel } from 'node:diagnostics_channel';
import type { EventOrigin } from './lock-event.interface.js';
import type { Lock } from './lock.interface.js';

/**
 * What the subscribers of a tracing channel get for one call. Node adds `result` or `error` when the call has settled.
 */
export interface LockTrace extends EventOrigin {
  readonly keys: readonly string[];
  /** `operation` of the caller, such as `'Orders.ship'`. */
  readonly operation: string | undefined;
  /** For `hold`: the lock, which was the result of `acquire`. */
  readonly lock?: Lock;
  /** For `acquire` the Lock, for `hold` what the body returned. */
  readonly result?: unknown;
  readonly error?: unknown;
}

/**
 * Two tracing channels of `node:diagnostics_channel`, for tools that make spans. `nestjs-locked:acquire` covers the
 * time from the call until the lock is acquired or not. `nestjs-locked:hold` covers a `run` from then until its body
 * has ended and the lock is released, or its release is sent.
 *
 * Unlike an event, `start` is published in the async context of the caller. A store that is bound to it is there for
 * everything that the call does, so the spans that a body starts are children of its span.
 */
// Twice the same type, because the declarations of Node 26 have the two parameters in the other order.
export const acquireChannel = tracingChannel<LockTrace, LockTrace>('nestjs-locked:acquire');
export const holdChannel = tracingChannel<LockTrace, LockTrace>('nestjs-locked:hold');
