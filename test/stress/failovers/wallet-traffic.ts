import { AsyncResource } from 'node:async_hooks';
import { setTimeout as sleep } from 'node:timers/promises';
import type { LockService } from 'nestjs-locked';
import { Deferred } from '../../support/time/deferred.js';
import { until } from '../../support/time/until.js';

/** Enough keys to have some on each node of a Cluster. */
export const OLD_METHODS = 12;
/** The keys of the short calls. */
export const SHARED_KEYS = Array.from({ length: 6 }, (_, index) => `shared:${index}`);
const MAX_NEW_METHODS = 60;

/** What the data and the callers of a group of wallets show. */
export interface Damage {
  /** The number of wallets on which two bodies have run at the same time. */
  readonly overlaps: number;
  readonly lostUpdates: number;
  readonly failedCalls: number;
}

export interface TrafficResult {
  /** The long methods that began well before the fault. */
  readonly old: Damage;
  /** The long methods that were called just before the fault, or during it. */
  readonly recent: Damage;
  readonly short: Damage;
  readonly total: Damage;
  readonly longestShortCallMs: number;
}

/** Two applications that deposit into wallets, with short calls and with methods that run until `finish()`. */
export class WalletTraffic {
  private readonly old = Array.from({ length: OLD_METHODS }, (_, index) => new Wallet(`old:${index}`));
  private readonly shared = SHARED_KEYS.map((key) => new Wallet(key));
  private readonly recent: Wallet[] = [];
  private readonly calls: Promise<unknown>[] = [];
  private readonly barrier = new Deferred();
  private isFinished = false;
  private longestShortCallMs = 0;

  constructor(
    private readonly first: LockService,
    private readonly second: LockService,
    private readonly longLeaseMs: number | undefined,
  ) {}

  /** Starts the short calls and the old methods. */
  async start(): Promise<void> {
    for (const wallet of this.shared) {
      this.calls.push(this.repeatShortCalls(this.first, wallet), this.repeatShortCalls(this.second, wallet));
    }
    this.calls.push(...this.old.map((wallet) => this.runLongMethod(wallet)));
    await until('the old methods run', () => this.old.every(({ isInUse }) => isInUse));
  }

  /** Calls four more long methods each second, each on its own key. */
  async addLongMethods(): Promise<void> {
    while (this.recent.length < MAX_NEW_METHODS && !this.isFinished) {
      const wallet = new Wallet(`recent:${this.recent.length}`);
      this.recent.push(wallet);
      this.calls.push(this.runLongMethod(wallet));
      await sleep(250);
    }
  }

  /** Asks once for the key of each long method that runs. A refusal is the right outcome. */
  async askForHeldKeys(locks: LockService): Promise<void> {
    const held = [...this.old, ...this.recent].filter(({ isInUse }) => isInUse);
    await Promise.allSettled(held.map((wallet) => locks.run(wallet.key, { waitMs: 0 }, () => wallet.deposit())));
  }

  /** Ends the long methods, and waits for all calls. */
  async finish(): Promise<TrafficResult> {
    const { old, recent, shared } = this;
    this.isFinished = true;
    this.barrier.resolve();
    await Promise.all(this.calls);
    return {
      old: sumDamage(old),
      recent: sumDamage(recent),
      short: sumDamage(shared),
      total: sumDamage([...old, ...recent, ...shared]),
      longestShortCallMs: Math.round(this.longestShortCallMs),
    };
  }

  /** Rejects unless the application can lock all shared keys. */
  async verifyRecovery(locks: LockService): Promise<void> {
    await Promise.all(this.shared.map((wallet) => locks.run(wallet.key, () => wallet.deposit())));
  }

  private async repeatShortCalls(locks: LockService, wallet: Wallet): Promise<void> {
    while (!this.isFinished) {
      const startedAt = performance.now();
      await locks.run(wallet.key, () => wallet.deposit(sleep(20))).catch(() => wallet.countFailure());
      this.longestShortCallMs = Math.max(this.longestShortCallMs, performance.now() - startedAt);
      await sleep(1_000);
    }
  }

  private async runLongMethod(wallet: Wallet): Promise<void> {
    let asking: Promise<void> | undefined;
    // The second application must not inherit the async context of the method that holds the lock.
    const keepAsking = AsyncResource.bind(() => this.keepAsking(wallet));
    const method = (): Promise<void> => {
      asking = keepAsking();
      return wallet.deposit(this.barrier.promise);
    };
    await this.first.run(wallet.key, { leaseMs: this.longLeaseMs }, method).catch(() => wallet.countFailure());
    await asking;
  }

  /** Asks for the key of a long method until a call succeeds. These calls should time out, so they are not counted. */
  private async keepAsking(wallet: Wallet): Promise<void> {
    while (!this.isFinished) {
      const [{ status }] = await Promise.allSettled([this.second.run(wallet.key, () => wallet.deposit())]);
      if (status === 'fulfilled') return;
      await sleep(250);
    }
  }
}

class Wallet {
  private balance = 0;
  private deposits = 0;
  private runningBodies = 0;
  private hasOverlap = false;
  private failedCalls = 0;

  constructor(readonly key: string) {}

  get isInUse(): boolean {
    return this.runningBodies > 0;
  }

  get damage(): Damage {
    const { hasOverlap, deposits, balance, failedCalls } = this;
    return { overlaps: Number(hasOverlap), lostUpdates: deposits - balance, failedCalls };
  }

  /** Reads the balance, waits for `work`, and writes the new balance. */
  async deposit(work?: Promise<unknown>): Promise<void> {
    this.hasOverlap ||= this.isInUse;
    this.runningBodies += 1;
    const { balance } = this;
    await work;
    this.balance = balance + 1;
    this.deposits += 1;
    this.runningBodies -= 1;
  }

  countFailure(): void {
    this.failedCalls += 1;
  }
}

function sumDamage(wallets: readonly Wallet[]): Damage {
  const sum = (name: keyof Damage): number => wallets.reduce((total, { damage }) => total + damage[name], 0);
  return { overlaps: sum('overlaps'), lostUpdates: sum('lostUpdates'), failedCalls: sum('failedCalls') };
}
