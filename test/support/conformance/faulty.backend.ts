import type {
  MaybePromise,
  BackendClaim,
  ClaimRequest,
  ClaimStatus,
  LockBackend,
  QueueEntry,
  ReservationRequest,
  ReservationResponse,
} from '../../../lib/core/contract/lock-backend.interface.js';
import { type Clock, systemClock } from '../../../lib/utils/clock.js';
import type { RecordStore } from '../../../lib/core/contract/record-store.interface.js';
import { type FaultPlan, type FaultyCall, noFaults } from './fault-plan.js';

/** The error with which a {@link FaultyBackend} rejects a call. It does not reveal whether the call was executed. */
class InjectedFaultError extends Error {
  constructor({ method, key }: FaultyCall) {
    super(`injected fault: ${method} of key ${JSON.stringify(key)} got no response`);
    this.name = 'InjectedFaultError';
  }
}

interface FaultyBackendOptions {
  readonly plan?: FaultPlan;
  readonly clock?: Clock;
}

/**
 * Wraps a backend and injects the faults of `plan` into its calls and notifications.
 *
 * The calls of one claim still take effect in the order in which they were sent, even if the first is delayed, because
 * the contract of `LockBackend` requires that.
 */
export class FaultyBackend implements LockBackend {
  readonly name: string;
  readonly hasSessions: boolean;
  readonly acceptsLateRenewals: boolean;
  /** The records of the wrapped backend. Their calls get no faults. */
  readonly records: RecordStore;
  /** Exists only if the wrapped backend has reservations. */
  readonly updateReservation?: (request: ReservationRequest) => Promise<ReservationResponse>;
  /** Selects the fault for each call. A test may replace the plan at any time. Default: `noFaults`. */
  plan: FaultPlan;
  /** The log of all calls and notifications, including those without a fault. */
  readonly calls: FaultyCall[] = [];
  private readonly clock: Clock;

  constructor(
    private readonly backend: LockBackend,
    { plan = noFaults, clock = systemClock }: FaultyBackendOptions = {},
  ) {
    this.name = backend.name;
    this.hasSessions = backend.hasSessions === true;
    this.acceptsLateRenewals = backend.acceptsLateRenewals === true;
    this.records = backend.records;
    this.plan = plan;
    this.clock = clock;
    const update = backend.updateReservation?.bind(backend);
    if (update !== undefined) {
      this.updateReservation = (request) =>
        this.forwardCall({ method: 'updateReservation', key: request.key, id: '' }, () => update(request));
    }
  }

  /** Returns the number of times that `method` has been called. */
  countCalls(method: FaultyCall['method']): number {
    return this.calls.filter((call) => call.method === method).length;
  }

  get acceptsChains(): boolean {
    return this.backend.acceptsChains === true;
  }

  claim(request: ClaimRequest): BackendClaim {
    const claim = this.backend.claim(request);
    const { key, id } = request;
    let lastCallSent = Promise.resolve();
    // To keep the order, each call waits until the previous call of the claim has been forwarded to the wrapped
    // backend. It does not wait for the response to that call.
    const callInOrder = <T>(method: FaultyCall['method'], execute: () => MaybePromise<T>): Promise<T> => {
      const previousCallSent = lastCallSent;
      let onSent!: () => void;
      lastCallSent = new Promise((resolve) => (onSent = resolve));
      return this.forwardCall({ method, key, id }, execute, previousCallSent, onSent);
    };
    const faultyClaim: BackendClaim = {
      attempt: (options) => callInOrder('attempt', () => claim.attempt(options)),
      renew: (leaseMs) => callInOrder('renew', () => claim.renew(leaseMs)),
      withdraw: () => callInOrder('withdraw', () => claim.withdraw()),
    };
    if (claim.watch !== undefined) {
      faultyClaim.watch = (notify) => {
        let isWatching = true;
        const deliver = (status?: ClaimStatus): void => void (isWatching && notify(status));
        const stop = claim.watch!((status) => this.forwardNotification({ method: 'notify', key, id }, deliver, status));
        return () => {
          isWatching = false;
          stop();
        };
      };
    }
    return faultyClaim;
  }

  inspect(key: string): Promise<readonly QueueEntry[]> {
    return this.forwardCall({ method: 'inspect', key, id: '' }, () => this.backend.inspect(key));
  }

  list(options?: { readonly prefix?: string }): AsyncIterable<string> {
    return this.backend.list(options);
  }

  evict(key: string, id: string): Promise<boolean> {
    return this.forwardCall({ method: 'evict', key, id }, () => this.backend.evict(key, id));
  }

  async close(): Promise<void> {
    await this.backend.close?.();
  }

  /**
   * Forwards a call to the wrapped backend, and applies the fault that the plan selects for it.
   *
   * @param previousCallSent Resolves when the previous call of the same claim has been forwarded or dropped.
   * @param onSent Called when this call has been forwarded or dropped.
   */
  private async forwardCall<T>(
    call: FaultyCall,
    execute: () => MaybePromise<T>,
    previousCallSent?: Promise<void>,
    onSent: () => void = () => undefined,
  ): Promise<T> {
    const fault = this.selectFault(call);
    await previousCallSent;
    if (typeof fault === 'object' && 'delayMs' in fault) await this.sleep(fault.delayMs);
    if (fault === 'fail' || fault === 'hang') {
      onSent();
      return fault === 'hang' ? hangForever<T>() : Promise.reject(new InjectedFaultError(call));
    }
    let responses: MaybePromise<T>[];
    try {
      responses = fault === 'duplicate' ? [execute(), execute()] : [execute()];
    } finally {
      onSent();
    }
    const [response] = await Promise.allSettled(responses);
    if (typeof fault === 'object' && 'replyDelayMs' in fault) await this.sleep(fault.replyDelayMs);
    if (fault === 'no-reply') return hangForever<T>();
    if (fault === 'lose-reply') throw new InjectedFaultError(call);
    if (response!.status === 'rejected') throw response!.reason;
    return response!.value;
  }

  private forwardNotification(
    call: FaultyCall,
    notify: (status?: ClaimStatus) => void,
    status: ClaimStatus | undefined,
  ): void {
    const fault = this.selectFault(call);
    if (typeof fault === 'object') {
      const delayMs = 'delayMs' in fault ? fault.delayMs : fault.replyDelayMs;
      void this.sleep(delayMs).then(() => notify(status));
    }
    if (fault === undefined || fault === 'duplicate') notify(status);
    if (fault === 'duplicate') notify(status);
  }

  /** Logs the call, and returns the fault that the plan selects for it. */
  private selectFault(call: FaultyCall): ReturnType<FaultPlan> {
    this.calls.push(call);
    return this.plan(call);
  }

  private sleep(durationMs: number): Promise<void> {
    return new Promise((resolve) => void this.clock.setTimeout(resolve, durationMs));
  }
}

function hangForever<T>(): Promise<T> {
  return new Promise<T>(() => undefined);
}
