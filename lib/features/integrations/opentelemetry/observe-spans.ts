import { context, type Context, type Span, SpanStatusCode, trace as tracing, type Tracer } from '@opentelemetry/api';
import { INTERNALS } from '../../../core/api/internals.js';
import type { Lock } from '../../../core/api/lock.interface.js';
import { acquireChannel, holdChannel, type LockTrace } from '../../../core/runtime/tracing.js';
import { type AttributeFactory, getErrorType } from './attributes.js';
import { safeSubscribe, runSafely } from './safe-subscribe.js';

/**
 * Creates two spans for each lock, both as children of the caller's active span, until `stopSignal` aborts.
 * `lock.acquire` ends when the lock is acquired or the call fails. `lock.hold` ends when the lock is released or lost.
 * Spans that are started in the body of a `run` are children of `lock.hold`.
 */
export function observeSpans(tracer: Tracer, getAttributes: AttributeFactory, stopSignal: AbortSignal): void {
  /** The acquisitions in progress, each with its span and the context of its caller. */
  const pendingAcquisitions = new WeakMap<LockTrace, { readonly span: Span; readonly callerContext: Context }>();
  const holdSpans = new WeakMap<object, Span>();

  const startSpan = (spanNamePrefix: string, trace: LockTrace, parent: Context): Span => {
    const attributes = getAttributes(trace, trace.keys);
    const name = attributes['lock.operation'] ?? attributes['lock.key.template'] ?? trace.service;
    return tracer.startSpan(`${spanNamePrefix} ${String(name)}`, { attributes }, parent);
  };
  /** Starts the `lock.acquire` span. In the returned context, that span is the parent of the backend client's spans. */
  const onAcquireStart = (trace: LockTrace): Context => {
    const callerContext = context.active();
    const span = startSpan('lock.acquire', trace, callerContext);
    pendingAcquisitions.set(trace, { span, callerContext });
    return tracing.setSpan(callerContext, span);
  };
  const onAcquireEnd = (trace: LockTrace): void => {
    const acquisition = pendingAcquisitions.get(trace);
    if (acquisition === undefined) return;
    const { span, callerContext } = acquisition;
    if (trace.error !== undefined) {
      const errorType = getErrorType(trace);
      // A job is meant to skip, and a candidate for the leadership waits until it is told to stop.
      return endSpan(span, errorType, errorType === 'skipped' || (errorType === 'aborted' && trace.isLeader));
    }
    const lock = trace.result as Lock;
    const tokens = [...lock.fencingTokens.values()].map(String);
    span.setAttribute('lock.fencing_tokens', tokens);
    span.end();
    const holdSpan = startSpan('lock.hold', trace, callerContext);
    if (!holdSpan.isRecording()) return;
    holdSpan.setAttribute('lock.fencing_tokens', tokens);
    holdSpans.set(lock, holdSpan);
    const endHold = (): void => runSafely(() => endSpan(holdSpan, lock[INTERNALS].loss?.reason));
    // Without a loss, the caller has released the lock. `release` then only returns the response, which may show one.
    lock[INTERNALS].onEnd((loss) => (loss === undefined ? void lock.release().then(endHold) : endHold()));
  };
  /** Returns the context for the body of a `run`, in which `lock.hold` is the active span. */
  const onBodyStart = ({ lock }: LockTrace): Context => {
    const holdSpan = lock && holdSpans.get(lock);
    return holdSpan === undefined ? context.active() : tracing.setSpan(context.active(), holdSpan);
  };

  safeSubscribe<LockTrace>(acquireChannel.start, (trace) => runCallInContext(trace, onAcquireStart(trace)), stopSignal);
  safeSubscribe<LockTrace>(holdChannel.start, (trace) => runCallInContext(trace, onBodyStart(trace)), stopSignal);
  safeSubscribe(acquireChannel.asyncEnd, onAcquireEnd, stopSignal);
}

/** Makes the lock manager run the traced call with this context as the active one. */
function runCallInContext(trace: LockTrace, activeContext: Context): void {
  trace[INTERNALS] = (call) => context.with(activeContext, call);
}

/** Ends a span. An error status gets no message, because error messages contain keys. */
function endSpan(span: Span, errorType: string | undefined, isExpected = false): void {
  if (errorType !== undefined) {
    span.setAttribute('error.type', errorType);
    if (!isExpected) span.setStatus({ code: SpanStatusCode.ERROR });
  }
  span.end();
}
