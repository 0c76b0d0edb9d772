import { BackendTimeoutError } from '../../errors/backend-timeout.error.js';
import { isLockError } from '../../errors/is-lock-error.js';
import { LockBackendError, wrapBackendError } from '../../errors/lock-backend.error.js';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { NotSentError } from '../../errors/not-sent.error.js';
import { onAbort } from '../../utils/abort.js';
import { getRetryDelayMs } from '../../utils/backoff.js';
import type { Timer } from '../../utils/timer-heap.js';
import { waitWithTimeout } from '../../utils/wait-with-timeout.js';
import type { LockBackend, ReservationRequest, ReservationResponse } from '../contract/lock-backend.interface.js';
import { createClosedError, type Lifecycle } from '../queue/lifecycle.js';
import { type BackendCall, CALL_TIMEOUT_MS, callWithTimeout } from '../runtime/backend-call.js';
import type { Runtime } from '../runtime/runtime.js';

/** The shortest time that a call waits for the backend. A lock with `backendTimeoutMs: 0` waits just as long. */
const MIN_TIMEOUT_MS = 100;

/** The limits of a call. */
export interface ReservationCallLimits {
  readonly timeoutMs?: number | undefined;
  readonly signal?: AbortSignal | undefined;
}

/**
 * Sends the requests of one call, such as `extendReservation`, one at a time. It repeats a failed request until the
 * call times out, is aborted, or is rejected by a shutdown. After that, it sends nothing.
 */
export class ReservationCall {
  private readonly update: NonNullable<LockBackend['updateReservation']>;
  private hasEnded = false;
  private retryTimer: Timer | undefined = undefined;
  private lastError: unknown = undefined;
  private unknownOutcome = false;
  /** Whether the latest request was sent, and has not failed. */
  private isSent = false;
  /** When the backend last refused a change, by the monotonic clock. */
  private lastConflictAt = -Infinity;

  /** @throws LockConfigError if the backend does not support reservations. */
  constructor(
    private readonly runtime: Runtime,
    private readonly lifecycle: Lifecycle,
    private readonly key: string,
  ) {
    const { backend } = runtime;
    if (backend.updateReservation === undefined) {
      throw new LockConfigError(
        `the ${backend.name} backend does not support reservations. Use Redis, PostgreSQL, MySQL, SQLite, ` +
          'MongoDB, etcd or memory for them, if necessary in a second lock service (see ' +
          'nestjs-locked/docs/backends/README.md#multiple-backends)',
        key,
      );
    }
    this.update = backend.updateReservation.bind(backend);
  }

  /** Whether a request that changes a reservation has failed, but may still have taken effect. */
  get hasUnknownOutcome(): boolean {
    return this.unknownOutcome;
  }

  /** Whether the request of a call that has failed may have taken effect, or may still do so. */
  get mayTakeEffect(): boolean {
    return this.unknownOutcome || this.isSent;
  }

  /**
   * Runs `work`, which sends the requests, and returns its result. A shutdown waits for it.
   *
   * @throws LockBackendError if `work` has not finished after `timeoutMs`, or if the lock manager is closed.
   * @throws the reason of `signal` if the signal aborts.
   */
  async run<T>(limits: ReservationCallLimits, work: () => Promise<T>): Promise<T> {
    const { key, lifecycle, runtime } = this;
    const { signal } = limits;
    signal?.throwIfAborted();
    if (lifecycle.isClosed) throw createClosedError(key);
    const timeoutMs = Math.max(limits.timeoutMs ?? CALL_TIMEOUT_MS, MIN_TIMEOUT_MS);
    const pendingCall = lifecycle.calls.add();
    let timeout: Timer | undefined;
    let removeAbortListener: (() => void) | undefined;
    let removeShutdownListener: (() => void) | undefined;
    try {
      return await new Promise<T>((resolve, reject) => {
        const cancel = (reason: unknown): void => {
          this.stopSending();
          reject(reason);
        };
        timeout = runtime.timeouts.start(timeoutMs, true, () => cancel(this.createTimeoutError(timeoutMs)));
        removeAbortListener = signal && onAbort(signal, cancel);
        removeShutdownListener = lifecycle.onWaitersRejected(() => cancel(createClosedError(key)));
        work().then(resolve, reject);
      });
    } finally {
      runtime.timeouts.cancel(timeout);
      removeAbortListener?.();
      removeShutdownListener?.();
      pendingCall.done();
    }
  }

  /**
   * Works like `run` for work that no caller waits for. It does not keep the process alive, and a shutdown waits for it
   * only as long as for the withdrawal of a claim.
   */
  async runInBackground<T>(timeoutMs: number, work: () => Promise<T>): Promise<T> {
    const { pendingWrites, timers } = this.runtime;
    const onTimeout = (): never => {
      this.stopSending();
      throw this.createTimeoutError(timeoutMs);
    };
    pendingWrites.add();
    return waitWithTimeout(timers, timeoutMs, work(), onTimeout, false).finally(() => pendingWrites.done());
  }

  /**
   * Sends a request until the backend responds or reports a permanent error. If the call ends first, the promise never
   * settles.
   */
  send(request: ReservationRequest): Promise<ReservationResponse> {
    const { runtime } = this;
    const { clock, timers, reservationSemaphore: semaphore } = runtime;
    return new Promise((resolve, reject) => {
      let failures = 0;
      // The timeout of `run` keeps the process alive for as long as the caller waits.
      const start = (): void => runtime.runDetached(() => callWithTimeout(runtime, call, CALL_TIMEOUT_MS, false));
      const enqueue = (): void => {
        if (!this.hasEnded && runtime.stage !== 'closed') semaphore.acquire(this, start);
      };
      const call: BackendCall<ReservationResponse> = {
        send: () => {
          this.isSent = true;
          return this.update(request);
        },
        onSettled: () => semaphore.release(),
        onSuccess: (response) => {
          runtime.recordResponse();
          this.lastError = undefined;
          if (request.type === 'change' && !response.isApplied) this.lastConflictAt = clock.now();
          resolve(response);
        },
        onError: (error) => {
          this.isSent = false;
          this.lastError = error;
          this.unknownOutcome ||= request.type !== 'read' && !(error instanceof NotSentError);
          failures += 1;
          if (isLockError(error)) reject(wrapBackendError(error, { key: this.key, backend: runtime.backend.name }));
          else if (!this.hasEnded) {
            this.retryTimer = timers.set(clock.now() + getRetryDelayMs(runtime, failures), false, enqueue);
          }
        },
      };
      enqueue();
    });
  }

  private stopSending(): void {
    this.hasEnded = true;
    this.runtime.timers.cancel(this.retryTimer);
    this.runtime.reservationSemaphore.cancel(this);
  }

  /** Reports contention if conflicts took up most of the time and no request failed, and otherwise the backend. */
  private createTimeoutError(timeoutMs: number): Error {
    const { backend, clock } = this.runtime;
    const hasRecentConflict = clock.now() - this.lastConflictAt < timeoutMs / 2;
    if (hasRecentConflict && this.lastError === undefined && !this.unknownOutcome) {
      return new LockBackendError(
        this.key,
        `other calls of the same owner kept reserving or extending the key for ${Math.round(timeoutMs)} ms, so this ` +
          'call could not confirm its change. The backend is responding. Make fewer calls at the same time, and retry.',
      );
    }
    const error = this.lastError ?? new BackendTimeoutError(backend.name, timeoutMs);
    return wrapBackendError(error, { key: this.key, backend: backend.name });
  }
}
