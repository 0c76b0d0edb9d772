import type {
  MaybePromise,
  BackendClaim,
  ClaimRequest,
  ClaimStatus,
  LockBackend,
  QueueEntry,
} from '../../core/lock-backend.interface.js';
import { type Clock, systemClock } from '../../core/clock.js';
import type { DelayMeter } from './delay-meter.js';
import { type FaultPlan, type FaultyCall, noFaults } from './fault-plan.js';

/** Rejects a call whose outcome a {@link FaultyBackend} hides from the caller. */
export class InjectedFaultError extends Error {
  constructor({ method, key }: FaultyCall) {
    super(`injected fault: ${method} of key ${JSON.stringify(key)} was not answered`);
    this.name = 'InjectedFaultError';
  }
}

interface FaultyBackendOptions {
  readonly plan?: FaultPlan;
  readonly clock?: Clock;
  /** Records how long the wrapped backend takes to answer. Injected delays do not count. */
  readonly delays?: DelayMeter;
}

/**
 * Wraps a backend and injects faults into its calls and notifications, as `plan` says.
 *
 * Calls on one claim still take effect in the order in which they were sent, even if the first is delayed, because the
 * contract of `LockBackend` demands it.
 */
export class FaultyBackend implements LockBackend {
  readonly name: string;
  /** Decides the faults of the next calls. May be changed at any time. Default: `noFaults`. */
  plan: FaultPlan;
  /** All calls and notifications so far, with and without a fault. */
  readonly calls: FaultyCall[] = [];
  private readonly clock: Clock;
  private readonly delays: DelayMeter | undefined;

  constructor(
    private readonly backend: LockBackend,
    { plan = noFaults, clock = systemClock, delays }: FaultyBackendOptions = {},
  ) {
    this.name = backend.name;
    this.plan = plan;
    this.clock = clock;
    this.delays = delays;
  }

  /** Returns how many calls of the method there were. */
  count(method: FaultyCall['method']): number {
    return this.calls.filter((call) => call.method === method).length;
  }

  claim(request: ClaimRequest): BackendClaim {
    const claim = this.backend.claim(request);
    const { key, id } = request;
    let turn = Promise.resolve();
    // A delayed call delays the next ones until it is sent, and not until it is answered.
    const inTurn = <T>(method: FaultyCall['method'], execute: () => MaybePromise<T>): Promise<T> => {
      const before = turn;
      let sent!: () => void;
      turn = new Promise((resolve) => (sent = resolve));
      return this.call({ method, key, id }, execute, before, sent);
    };
    const faulty: BackendClaim = {
      attempt: (options) => inTurn('attempt', () => claim.attempt(options)),
      renew: (leaseMs) => inTurn('renew', () => claim.renew(leaseMs)),
      withdraw: () => inTurn('withdraw', () => claim.withdraw()),
    };
    if (claim.watch !== undefined) {
      faulty.watch = (notify) => {
        let watching = true;
        const pass = (status?: ClaimStatus): void => void (watching && notify(status));
        const stop = claim.watch!((status) => this.notify({ method: 'notify', key, id }, pass, status));
        return () => {
          watching = false;
          stop();
        };
      };
    }
    return faulty;
  }

  inspect(key: string): Promise<readonly QueueEntry[]> {
    return this.call({ method: 'inspect', key, id: '' }, () => this.backend.inspect(key));
  }

  list(options?: { readonly prefix?: string }): AsyncIterable<string> {
    return this.backend.list(options);
  }

  evict(key: string, id: string): Promise<boolean> {
    return this.call({ method: 'evict', key, id }, () => this.backend.evict(key, id));
  }

  async close(): Promise<void> {
    await this.backend.close?.();
  }

  private async call<T>(
    call: FaultyCall,
    execute: () => MaybePromise<T>,
    before?: Promise<void>,
    sent: () => void = () => undefined,
  ): Promise<T> {
    const fault = this.decide(call);
    await before;
    if (typeof fault === 'object' && 'delayMs' in fault) await this.sleep(fault.delayMs);
    if (fault === 'fail' || fault === 'hang') {
      sent();
      return fault === 'hang' ? never<T>() : Promise.reject(new InjectedFaultError(call));
    }
    const sentAt = this.clock.now();
    let answers: MaybePromise<T>[];
    try {
      answers = fault === 'duplicate' ? [execute(), execute()] : [execute()];
    } finally {
      sent();
    }
    const [answer] = await Promise.allSettled(answers);
    this.delays?.recordSince(sentAt);
    if (typeof fault === 'object' && 'replyDelayMs' in fault) await this.sleep(fault.replyDelayMs);
    if (fault === 'no-reply') return never<T>();
    if (fault === 'lose-reply') throw new InjectedFaultError(call);
    if (answer!.status === 'rejected') throw answer!.reason;
    return answer!.value;
  }

  private notify(call: FaultyCall, notify: (status?: ClaimStatus) => void, status: ClaimStatus | undefined): void {
    const fault = this.decide(call);
    if (typeof fault === 'object') {
      const lateMs = 'delayMs' in fault ? fault.delayMs : fault.replyDelayMs;
      void this.sleep(lateMs).then(() => notify(status));
    }
    if (fault === undefined || fault === 'duplicate') notify(status);
    if (fault === 'duplicate') notify(status);
  }

  private decide(call: FaultyCall): ReturnType<FaultPlan> {
    this.calls.push(call);
    return this.plan(call);
  }

  private sleep(forMs: number): Promise<void> {
    return new Promise((resolve) => void this.clock.setTimeout(resolve, forMs));
  }
}

function never<T>(): Promise<T> {
  return new Promise<T>(() => undefined);
}
