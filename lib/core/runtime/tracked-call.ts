import type { LockLostError } from '../../errors/lock-lost.error.js';
import type { Call, CallResult } from '../api/lock-observer.interface.js';
import type { LockRequest } from '../api/options.js';
import type { Runtime } from './runtime.js';

type TrackedRequest = Call['request'] & Partial<Pick<LockRequest, 'signal'>>;

const COMPLETED: CallResult = { type: 'completed' };

/** Tells the observers how one call has ended. Only its first ending counts. */
export class TrackedCall implements Call {
  private readonly startedAt: number;
  /** What a release reports. It is undefined once the call has ended. */
  private result: CallResult | undefined = COMPLETED;

  constructor(
    private readonly runtime: Runtime,
    readonly request: TrackedRequest,
    readonly key: string | undefined,
  ) {
    // Only an aborted call reports its wait, so the others need not read the clock.
    this.startedAt = request.signal === undefined ? 0 : runtime.clock.now();
  }

  /** Tracks a call that has no LockRequest: one about a reservation, or one whose arguments may be invalid. */
  static withoutRequest(runtime: Runtime, options: unknown): TrackedCall {
    const { operation, signal }: Readonly<Record<string, unknown>> = Object(options);
    const request = {
      operation: typeof operation === 'string' ? operation : undefined,
      signal: signal instanceof AbortSignal ? signal : undefined,
      waitMs: 0,
      isLeader: false,
    };
    return new TrackedCall(runtime, request, undefined);
  }

  /** Records that this package has refused work under the lock. That counts even if the body catches the error. */
  recordFailure(error: unknown): void {
    if (this.result?.type === 'completed') this.result = { type: 'failed', error };
  }

  recordBodyError(bodyError: unknown): void {
    if (this.result === COMPLETED) this.result = { type: 'completed', bodyError };
  }

  complete(): void {
    if (this.result !== undefined) this.end(this.result);
  }

  lose(error: LockLostError): void {
    this.end({ type: 'lost', error });
  }

  refuse(): void {
    this.end({ type: 'refused' });
  }

  /** Ends the call with the error that its caller gets, and returns that error. */
  reject(error: unknown): unknown {
    const { signal } = this.request;
    const isAborted = signal?.aborted === true && error === signal.reason;
    if (isAborted) this.end({ type: 'aborted', reason: error, waitedMs: this.runtime.clock.now() - this.startedAt });
    else this.end({ type: 'rejected', error });
    return error;
  }

  private end(result: CallResult): void {
    if (this.result === undefined) return;
    this.result = undefined;
    this.runtime.notify((observer) => observer.onCallEnded?.(this, result));
  }
}
