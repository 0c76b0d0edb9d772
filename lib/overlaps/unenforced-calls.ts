import type { LockBackend } from '../core/backend.js';
import { CallChain, callChains, checkReentrancy } from '../core/call-chain.js';
import type { Unenforced } from '../core/lock-manager.js';
import { type Lock, OwnedLock } from '../core/lock.js';
import { type Keys, type LockRequest, type LockTransactions, readKeys } from '../core/options.js';
import type { Runtime } from '../core/runtime.js';
import { OverlapCounter } from './counter.js';

/** What code sees in place of a lock that is not enforced. It is never lost, and its fencing tokens are 0. */
class StandIn extends OwnedLock {
  readonly waitedMs = 0;
  readonly isCertain = true;

  constructor(
    runtime: Runtime,
    readonly keys: readonly string[],
    private readonly maxHolders: number,
    private readonly ends: readonly (() => void)[],
  ) {
    super(runtime);
  }

  override get isEnforced(): boolean {
    return false;
  }

  override get fencingToken(): bigint {
    return 0n;
  }

  get fencingTokens(): ReadonlyMap<string, bigint> {
    return new Map(this.keys.map((key) => [key, 0n]));
  }

  maxHoldersOf(): number {
    return this.maxHolders;
  }

  take(): void {}

  keep(): void {}

  async confirmed(): Promise<void> {}

  protected leaseLeftMs(): number {
    return Infinity;
  }

  protected giveBack(): void {
    for (const end of this.ends) end();
    this.givenBack(true);
  }
}

/** Runs the calls with `enforce: false`: at once, and without a request to the backend. */
export class UnenforcedCalls implements Unenforced {
  readonly counter: OverlapCounter;
  /** Not the backend of the call chain, so that a nested call which is enforced does not take the key for held. */
  private readonly noBackend: LockBackend;
  private readonly warned = new Set<string | undefined>();

  constructor(
    private readonly runtime: Runtime,
    private readonly transactions: LockTransactions | undefined,
    private readonly log: (text: string) => void,
  ) {
    this.counter = new OverlapCounter(runtime);
    this.noBackend = Object.create(runtime.backend) as LockBackend;
  }

  async run<T>(keys: Keys, request: LockRequest, body: (lock: Lock) => T | PromiseLike<T>): Promise<T> {
    const caller = callChains.getStore();
    const checkedKeys = this.checked(request, () => readKeys(keys)) ?? [];
    const ends = checkedKeys
      .filter((key) => !this.isNested(caller, key, request))
      .map((key) => this.counter.begin(key, request));
    const lock = new StandIn(this.runtime, checkedKeys, request.maxHolders, ends);
    const callChain = new CallChain(this.noBackend, lock, caller);
    try {
      return await callChains.run(callChain, async () => body(lock));
    } finally {
      void lock.release();
      callChain.end();
    }
  }

  warn(site: string | undefined, problem: string): void {
    if (this.warned.has(site)) return;
    this.warned.add(site);
    this.log(`${site ?? 'A call'} runs with enforce: false. With the lock, this call would fail: ${problem}`);
  }

  /** A call does not overlap with the call that it is a part of. */
  private isNested(caller: CallChain | undefined, key: string, request: LockRequest): boolean {
    const { reentrant } = request;
    const outer = caller?.holding(this.noBackend, key) ?? caller?.holding(this.runtime.backend, key);
    if (outer === undefined) this.checked(request, () => this.transactions?.checkLocking(key));
    if (outer === undefined || reentrant === 'wait') return false;
    this.checked(request, () => checkReentrancy(outer, key, request, reentrant));
    return true;
  }

  /** Makes a check of an enforced call, and logs its error in place of throwing it. */
  private checked<T>({ site }: LockRequest, check: () => T): T | undefined {
    try {
      return check();
    } catch (error) {
      this.warn(site, String(error));
      return undefined;
    }
  }
}
