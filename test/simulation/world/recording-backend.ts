import {
  type MaybePromise,
  type BackendClaim,
  type ClaimRequest,
  type LockBackend,
  type QueueEntry,
  type RecordStore,
  type RenewResult,
  type ClaimStatus,
} from '../../../lib/entries/backend.js';
import { type Call, type History } from '../history.js';
import { type Machine } from '../kernel/machine.js';

/** Stands between the core and a backend, and records each call and its answer. It changes neither. */
export class RecordingBackend implements LockBackend {
  readonly name: string;
  readonly records: RecordStore;
  readonly hasSessions: boolean;
  readonly acceptsLateRenewals: boolean;
  readonly maxConcurrentAttempts?: number;
  /** Not recorded here, because `Reserver` records the calls that cause these requests. */
  readonly updateReservation?: NonNullable<LockBackend['updateReservation']>;

  constructor(
    private readonly delegate: LockBackend,
    private readonly process: string,
    private readonly machine: Machine,
    private readonly history: History,
  ) {
    this.name = delegate.name;
    this.records = delegate.records;
    this.hasSessions = delegate.hasSessions === true;
    this.acceptsLateRenewals = delegate.acceptsLateRenewals === true;
    if (delegate.maxConcurrentAttempts !== undefined) this.maxConcurrentAttempts = delegate.maxConcurrentAttempts;
    if (delegate.updateReservation !== undefined) this.updateReservation = delegate.updateReservation.bind(delegate);
  }

  get acceptsChains(): boolean {
    return this.delegate.acceptsChains === true;
  }

  claim(request: ClaimRequest): BackendClaim {
    const { history, process } = this;
    const { key, id: claim, after } = request;
    if (after !== undefined) history.record('chained', { claim, previous: after.id });
    const delegate = this.delegate.claim(request);
    return {
      attempt: (options) => this.call('attempt', request, () => delegate.attempt(options), options),
      renew: (leaseMs) => this.call('renew', request, () => delegate.renew(leaseMs)),
      withdraw: () => this.call('withdraw', request, () => delegate.withdraw()),
      ...(delegate.watch !== undefined && {
        watch: (notify) =>
          delegate.watch!((status) => {
            history.record('notified', { process, claim, key, ...(status !== undefined && { status }) });
            notify(status);
          }),
      }),
    };
  }

  inspect(key: string): Promise<readonly QueueEntry[]> {
    return this.delegate.inspect(key);
  }

  list(options?: { readonly prefix?: string }): AsyncIterable<string> {
    return this.delegate.list(options);
  }

  evict(key: string, id: string): Promise<boolean> {
    return this.delegate.evict(key, id);
  }

  async close(): Promise<void> {
    this.history.record('closed', { process: this.process });
    await this.delegate.close?.();
  }

  private async call<T extends ClaimStatus | RenewResult | boolean>(
    call: Call,
    { key, id: claim, leaseMs, maxHolders }: ClaimRequest,
    execute: () => MaybePromise<T>,
    { enqueue } = { enqueue: true },
  ): Promise<T> {
    const { history, machine } = this;
    const sentNow = machine.now();
    const sentAt = history.time;
    const common = { process: this.process, claim, key, call };
    history.record('sent', { now: sentNow, leaseMs, maxHolders, enqueue, ...common });
    try {
      const response = await execute();
      const details =
        typeof response === 'object'
          ? { status: response }
          : { wasPresent: response === true || response === 'renewed' };
      history.record('responded', { now: machine.now(), sentAt, sentNow, ...common, ...details });
      return response;
    } catch (error) {
      history.record('failed', { now: machine.now(), ...common });
      throw error;
    }
  }
}
