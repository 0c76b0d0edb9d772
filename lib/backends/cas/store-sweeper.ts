import type { Clock } from '../../core/clock.js';
import type { ReservationRequest } from '../../core/lock-backend.interface.js';
import type { RecordStore } from '../../core/record-store.interface.js';
import { type CasStore, RECORD_KEY_PREFIX } from './cas-store.interface.js';
import type { LeaseExpiry } from './lease-expiry.js';
import { QueueDraft } from './queue-draft.js';
import type { QueueWriter } from './queue-writer.js';

/** When the write of a record starts a sweep of all keys: first after `firstDelayMs`, then every `intervalMs`. */
const FULL_SWEEP = { firstDelayMs: 60_000, intervalMs: 3_600_000 };
/**
 * A reservation request starts a partial sweep, which examines at most `maxKeys` keys. It does so if this process has
 * sent `reserveCount` requests to reserve a key since the last partial sweep, or after `intervalMs`.
 *
 * Those requests have added at most `reserveCount` keys to the store, and the sweep examines at least one step of
 * `STEP.size` keys, which is more. So the sweeps examine keys faster than the requests add them.
 */
const PARTIAL_SWEEP = { reserveCount: 32, intervalMs: 10_000, maxKeys: 1_024 };
/** A partial sweep continues after a step of `size` keys only if at least `minExpired` of them had expired. */
const STEP = { size: 64, minExpired: 16 };
/** How many keys are examined at the same time. It is small, so that lock requests do not wait for a connection. */
const CONCURRENCY = 4;

interface StoreSweeperDependencies {
  readonly store: CasStore;
  readonly records: RecordStore;
  readonly writer: QueueWriter;
  readonly leaseExpiry: LeaseExpiry;
  readonly clock: Clock;
}

/**
 * Deletes expired records, and queues in which everything has expired. Some keys are never used again, such as that of
 * a cool-down or of one run of a scheduled job, so no other request would remove their values.
 *
 * Only requests start a sweep, so an idle process sends nothing. A partial sweep continues where the last sweep
 * stopped. A store without `list` is never swept, and neither is one with `deletesExpiredValues`.
 */
export class StoreSweeper {
  /** The keys that the current pass over the store has not reached yet. */
  private remainingKeys: AsyncIterator<string> | undefined;
  private nextFullSweepAt: number;
  private nextPartialSweepAt: number;
  private reserveCount = 0;
  /** A store without ages deletes expired values by itself, so it needs no partial sweeps. */
  private storeReportsNoAge = false;
  private isSweeping = false;
  private isClosed = false;

  constructor(private readonly dependencies: StoreSweeperDependencies) {
    const now = dependencies.clock.now();
    this.nextFullSweepAt = now + FULL_SWEEP.firstDelayMs;
    this.nextPartialSweepAt = now + PARTIAL_SWEEP.intervalMs;
  }

  /** Starts a sweep of all keys if one is due. */
  onRecordWrite(): void {
    const now = this.dependencies.clock.now();
    if (!this.canStartSweep || now < this.nextFullSweepAt) return;
    this.nextFullSweepAt = now + FULL_SWEEP.intervalMs;
    this.remainingKeys = this.listKeys();
    void this.sweep(() => true);
  }

  /** Starts a partial sweep if one is due. */
  onReservationRequest({ key, type }: ReservationRequest): void {
    if (type === 'reserve') this.reserveCount += 1;
    const now = this.dependencies.clock.now();
    const isDue = this.reserveCount >= PARTIAL_SWEEP.reserveCount || now >= this.nextPartialSweepAt;
    if (!isDue || !this.canStartSweep || this.storeReportsNoAge) return;
    this.reserveCount = 0;
    this.nextPartialSweepAt = now + PARTIAL_SWEEP.intervalMs;
    this.remainingKeys ??= this.listKeys(key);
    void this.sweep((expiredInStep, examinedCount) => {
      if (expiredInStep < STEP.minExpired) return false;
      if (examinedCount < PARTIAL_SWEEP.maxKeys) return true;
      // More keys have probably expired, so the next request continues.
      this.nextPartialSweepAt = now;
      return false;
    });
  }

  /** Stops the sweep in progress, and prevents further ones. */
  close(): void {
    this.isClosed = true;
  }

  private get canStartSweep(): boolean {
    return !this.isSweeping && !this.dependencies.store.deletesExpiredValues;
  }

  /**
   * Lists the keys after `after`, and then all keys. If every pass began with the first key, processes that are
   * restarted often would never reach the last one.
   */
  private async *listKeys(after?: string): AsyncIterator<string> {
    const { store } = this.dependencies;
    if (after !== undefined) yield* store.list?.('', after) ?? [];
    yield* store.list?.('') ?? [];
  }

  /** Examines keys in steps, until the pass is complete or `shouldContinue` returns false. */
  private async sweep(shouldContinue: (expiredInStep: number, examinedCount: number) => boolean): Promise<void> {
    this.isSweeping = true;
    try {
      let examinedCount = STEP.size;
      while (shouldContinue(await this.runStep(), examinedCount) && this.hasWork()) examinedCount += STEP.size;
    } catch {
      // An error ends this sweep. The keys that it has left out are examined in the next pass.
    }
    this.isSweeping = false;
  }

  private hasWork(): boolean {
    return this.remainingKeys !== undefined && !this.isClosed;
  }

  /** Examines the next keys, and returns how many of them are gone now. */
  private async runStep(): Promise<number> {
    let expiredCount = 0;
    for (let count = 0; count < STEP.size && this.hasWork(); count += CONCURRENCY) {
      const keys = await this.takeKeys();
      if (this.isClosed) break;
      const results = await Promise.all(keys.map((key) => this.deleteIfExpired(key)));
      expiredCount += results.filter(Boolean).length;
    }
    return expiredCount;
  }

  private async takeKeys(): Promise<readonly string[]> {
    const keys: string[] = [];
    while (keys.length < CONCURRENCY && this.remainingKeys !== undefined && !this.isClosed) {
      const next = await this.remainingKeys.next();
      if (next.done === true) this.remainingKeys = undefined;
      else keys.push(next.value);
    }
    return keys;
  }

  /** Deletes the value of a key if it has expired, and returns whether the value is gone. */
  private async deleteIfExpired(key: string): Promise<boolean> {
    const { records, writer, leaseExpiry } = this.dependencies;
    // Reading a record deletes it if it has expired.
    if (key.startsWith(RECORD_KEY_PREFIX))
      return (await records.read(key.slice(RECORD_KEY_PREFIX.length))) === undefined;
    const queue = await writer.read(key);
    this.storeReportsNoAge ||= queue.storeReportsNoAge;
    if (queue.version === null) return true;
    return new QueueDraft(queue, leaseExpiry).entries.length === 0 && writer.delete(key, queue);
  }
}
