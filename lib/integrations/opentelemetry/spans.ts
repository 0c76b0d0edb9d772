import { AsyncLocalStorage } from 'node:async_hooks';
import { tracingChannel } from 'node:diagnostics_channel';
import { context, type Context, type Span, SpanStatusCode, trace as tracing, type Tracer } from '@opentelemetry/api';
import { INTERNALS } from '../../core/internals.js';
import type { Lock } from '../../core/lock.interface.js';
import type { LockTrace } from '../../core/tracing.js';
import { type AttributesOf, errorTypeOf, NAME } from './attributes.js';
import { listen, safely } from './safe-subscribe.js';

const acquire = tracingChannel<Context, LockTrace>(`${NAME}:acquire`);
const hold = tracingChannel<Context, LockTrace>(`${NAME}:hold`);

/** Sets the active context of OpenTelemetry from a channel. The store that OpenTelemetry itself uses is private. */
class ActiveContext extends AsyncLocalStorage<Context> {
  override run<R>(entered: Context, body: () => R): R {
    return context.with(entered, () => body());
  }
}

/**
 * Creates two spans for each lock, as children of the caller's active span. `lock.acquire` ends when the lock is
 * acquired or the call fails. `lock.hold` ends when the lock is released or lost. Spans that the body of a `run` starts
 * are children of `lock.hold`. This ends when `stopped` aborts.
 */
export function observeSpans(tracer: Tracer, attributesOf: AttributesOf, stopped: AbortSignal): void {
  /** Calls that wait for their lock, with the contexts of their callers. */
  const waits = new WeakMap<LockTrace, { readonly span: Span; readonly caller: Context }>();
  const holds = new WeakMap<object, Span>();

  const start = (what: string, trace: LockTrace, parent: Context): Span => {
    const attributes = attributesOf(trace, trace.keys);
    const name = attributes['lock.operation'] ?? attributes['lock.key.template'] ?? trace.service;
    return tracer.startSpan(`${what} ${String(name)}`, { attributes }, parent);
  };
  /** Returns the context for the call, so that spans of the backend's client are children of `lock.acquire`. */
  const acquireStarted = (trace: LockTrace): Context => {
    const caller = context.active();
    const span = start('lock.acquire', trace, caller);
    waits.set(trace, { span, caller });
    return tracing.setSpan(caller, span);
  };
  const acquireEnded = (trace: LockTrace): void => {
    const wait = waits.get(trace);
    if (wait === undefined) return;
    const { span, caller } = wait;
    if (trace.error !== undefined) return end(span, errorTypeOf(trace.error));
    const lock = trace.result as Lock;
    const tokens = [...lock.fencingTokens.values()].map(String);
    span.setAttribute('lock.fencing_tokens', tokens);
    span.end();
    const held = start('lock.hold', trace, caller);
    if (!held.isRecording()) return;
    held.setAttribute('lock.fencing_tokens', tokens);
    holds.set(lock, held);
    lock[INTERNALS].onEnd((loss) => safely(() => end(held, loss?.reason)));
  };
  /** Returns the context for the body of a `run`. */
  const bodyStarted = ({ lock }: LockTrace): Context => {
    const held = lock && holds.get(lock);
    return held === undefined ? context.active() : tracing.setSpan(context.active(), held);
  };

  const active = new ActiveContext();
  acquire.start.bindStore(active, (trace) => safely(() => acquireStarted(trace)) ?? context.active());
  hold.start.bindStore(active, (trace) => safely(() => bodyStarted(trace)) ?? context.active());
  stopped.addEventListener('abort', () => [acquire, hold].forEach((each) => each.start.unbindStore(active)));
  listen(acquire.asyncEnd, acquireEnded, stopped);
}

/** The status has no message, because that of the error names keys. */
function end(span: Span, errorType: string | undefined): void {
  if (errorType !== undefined) {
    span.setAttribute('error.type', errorType);
    span.setStatus({ code: SpanStatusCode.ERROR });
  }
  span.end();
}
