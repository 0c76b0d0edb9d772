import type { BackendClaim, ClaimRequest, LockBackend, QueueEntry } from '../../core/lock-backend.interface.js';
import { type Clock, type Random, systemClock, systemRandom } from '../../core/clock.js';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { assertKnownOptions } from '../../core/utils/validate-options.js';
import { CasClaim, type CasParts } from './cas-claim.js';
import { type CasStore, REPORT_PREFIX } from './cas-store.interface.js';
import { Leases } from './lease-expiry.js';
import { QueueDraft } from './queue-draft.js';
import { QueueWriter } from './queue-writer.js';
import { CasReports } from './cas-reports.js';

/** When a process with locks looks for queues that have expired, in milliseconds after its start and after that. */
const FIRST_SWEEP_MS = 60_000;
const SWEEP_EVERY_MS = 3_600_000;

/** The options that all backends on a compare-and-swap store have. */
export interface ClockDriftOptions {
  /**
   * By how much the clocks of two processes may differ in speed, from 0 to 0.5. The default, 0.01, allows 1 % of drift.
   * Real clocks drift by about 0.01 %.
   */
  readonly driftRatio?: number | undefined;
}

/** The options of `CasBackend`. */
export interface CasBackendOptions extends ClockDriftOptions {
  /** The store that keeps the queue of each key. */
  readonly store: CasStore;
}

/**
 * Stores locks in any store that can compare and swap, such as PostgreSQL and etcd. The queue of a key is one value. A
 * process changes it by a write against the version that it last saw, and decides again if another process was faster.
 *
 * A claim shows that it is alive by a heartbeat, which is a write. A process may drop a claim after it has seen the same
 * heartbeat for longer than the lease. By then the process of the claim no longer believes in it, unless the speed of a
 * clock is wrong by more than `driftRatio`. Or the store tells that the heartbeat is two leases old. So the lock of a
 * crashed process is free after two leases at most.
 *
 * What it cannot promise: two processes may hold a lock if a store confirms writes and forgets them, and then fencing
 * tokens may fall. They may also do so for a part of a lease if the clock of the store is set forward by more than a lease.
 */
export class CasBackend implements LockBackend {
  readonly name: string;
  readonly writeReport?: NonNullable<LockBackend['writeReport']>;
  readonly readReports?: NonNullable<LockBackend['readReports']>;
  private readonly parts: CasParts;
  private isClosed = false;

  /** `dependencies` are for tests and simulations. @throws LockConfigError if an option is wrong. */
  constructor(options: CasBackendOptions, dependencies: { readonly clock?: Clock; readonly random?: Random } = {}) {
    assertKnownOptions(options, { store: true, driftRatio: true });
    const { store, driftRatio = 0.01 } = options;
    if (!(driftRatio >= 0 && driftRatio <= 0.5)) throw new LockConfigError('driftRatio must be a number from 0 to 0.5');
    const { clock = systemClock, random = systemRandom } = dependencies;
    const leases = new Leases(clock, driftRatio);
    const writer = new QueueWriter(store, leases, clock);
    this.name = store.name;
    this.parts = { store, writer, leases, clock, random };
    // Without a list, no process would find the reports, and none would delete those of crashed processes.
    if (store.list === undefined) return;
    const reports = new CasReports(store, clock);
    let sweepAt = clock.now() + FIRST_SWEEP_MS;
    this.writeReport = (id, report) => {
      if (report !== undefined && clock.now() >= sweepAt) {
        sweepAt = clock.now() + SWEEP_EVERY_MS;
        this.sweep().catch(() => undefined);
      }
      return reports.publish(id, report);
    };
    this.readReports = () => reports.read();
  }

  claim(request: ClaimRequest): BackendClaim {
    return new CasClaim(this.parts, request);
  }

  async inspect(key: string): Promise<readonly QueueEntry[]> {
    const { leases, writer } = this.parts;
    const queue = await writer.read(key);
    const draft = new QueueDraft(queue, leases);
    return draft.claims.map((entry) => {
      const { id, maxHolders, sequence, ordinal, since, owner } = entry;
      const held = draft.isHeld(id);
      const leaseLeftMs = leases.leftMs(queue, entry);
      return {
        ...{ id, maxHolders, held, sequence, ordinal, leaseLeftMs, since },
        ...(owner !== undefined && { owner }),
      };
    });
  }

  async *list({ prefix = '' }: { readonly prefix?: string } = {}): AsyncIterable<string> {
    for await (const key of this.parts.store.list?.(prefix) ?? []) if (!key.startsWith(REPORT_PREFIX)) yield key;
  }

  /** If the process of the claim has crashed, its entry stays until another one asks for the key. */
  evict(key: string, id: string): Promise<boolean> {
    const decide = (draft: QueueDraft): (() => boolean) => {
      const isQueued = draft.get(id) !== undefined;
      if (isQueued) draft.evict(id);
      return () => isQueued;
    };
    return this.parts.writer.settle(key, { kind: 'withdraw', decide });
  }

  async close(): Promise<void> {
    this.isClosed = true;
    await this.parts.store.close?.();
  }

  /**
   * Deletes the queues in which all claims have expired. No process may ever ask for their keys again, such as those of the
   * ticks of a job. One by one, so that no lock has to wait for a connection.
   */
  private async sweep(): Promise<void> {
    const { leases, writer } = this.parts;
    const decide = (draft: QueueDraft): (() => void) => {
      draft.removeExpired();
      return () => undefined;
    };
    for await (const key of this.list()) {
      if (this.isClosed) return;
      const { entries } = new QueueDraft(await writer.read(key), leases);
      if (entries.length === 0) await writer.settle(key, { kind: 'withdraw', decide });
    }
  }
}
