import assert from 'node:assert/strict';
import { format } from 'node:util';
import type {
  MaybePromise,
  BackendClaim,
  ClaimRequest,
  ClaimStatus,
  HeldStatus,
  LockBackend,
  RenewResult,
  WaitingStatus,
  WithdrawResult,
} from '../../core/contract/lock-backend.interface.js';
import { LockLostError } from '../../errors/lock-lost.error.js';
import type { BackendFixture } from './backend-fixture.interface.js';

/** The fields and methods of the test context that a checked claim uses. */
interface ClaimTestContext {
  readonly fixture: Omit<BackendFixture, 'skip'>;
  readonly shortLeaseMs: number;
  readonly waitTimeoutMs: number;
  now(): number;
  sleep(durationMs: number): Promise<void>;
  waitForValue<T>(expected: T, read: () => T | Promise<T>, description: string): Promise<void>;
  countBackgroundHolders(key: string): number;
  callWithRetry<T>(
    call: () => MaybePromise<T>,
    canReject: boolean,
  ): Promise<{ readonly response: T; readonly wasRetried: boolean }>;
}

/**
 * Wraps a claim of the backend under test. Most methods send a request and assert its response. For example,
 * `attemptAndExpectWaiting(1)` sends an attempt and asserts that the claim waits behind one other claim. The `attempt`
 * methods send `enqueue: true`, and the `try` methods send `enqueue: false`.
 *
 * If calls are allowed to reject, a rejected call is retried. The response to a retried withdrawal or eviction is not
 * checked, because the first call may already have removed the claim.
 */
export class CheckedClaim {
  /** When the latest attempt or successful renewal was sent. The lease must last at least `leaseMs` from this time. */
  private renewedAt = 0;

  constructor(
    private readonly context: ClaimTestContext,
    readonly request: ClaimRequest,
    private readonly backendClaim: BackendClaim,
    /** Whether the calls of this claim may reject even if the fixture does not set `mayReject`. */
    private readonly canReject: boolean,
  ) {}

  get id(): string {
    return this.request.id;
  }

  get maxHolders(): number {
    return this.request.maxHolders;
  }

  /**
   * Sends an attempt, which enqueues the claim if necessary. Returns the status without asserting that the claim holds
   * the key or waits.
   */
  async attempt(): Promise<ClaimStatus> {
    return this.sendAttempt({ enqueue: true });
  }

  /** Sends an attempt, and asserts that the claim holds the key. */
  async attemptAndExpectHeld(): Promise<HeldStatus> {
    return this.assertHeld(await this.attempt());
  }

  /**
   * Sends an attempt, and asserts that the claim waits behind `ahead` claims, not counting background holders (see
   * `MutexMode`).
   */
  async attemptAndExpectWaiting(ahead: number): Promise<WaitingStatus> {
    return this.assertWaiting(await this.attempt(), ahead);
  }

  /**
   * Repeats the attempt until the claim waits behind `ahead` claims, and fails if the claim is granted. Use this method
   * and `attemptUntilHeld` for a claim with a short lease, because such a claim may first have to wait until an earlier
   * session of its own client has expired.
   */
  async attemptUntilWaiting(ahead: number): Promise<void> {
    const countAhead = async (): Promise<number> => {
      const status = await this.attempt();
      if (status.held) assert.fail(`claim ${this.id} should wait behind ${ahead}, but holds the key`);
      return status.ahead - this.context.countBackgroundHolders(this.request.key);
    };
    await this.context.waitForValue(ahead, countAhead, `number of claims ahead of claim ${this.id}`);
  }

  /** Sends an attempt with `enqueue: false`, and asserts that the claim holds the key. */
  async tryAndExpectHeld(): Promise<HeldStatus> {
    return this.assertHeld(await this.sendAttempt({ enqueue: false }));
  }

  /** Sends an attempt with `enqueue: false`, and asserts that the claim is refused. */
  async tryAndExpectRefused(): Promise<void> {
    assert.equal(await this.tryAcquire(), false, `claim ${this.id} was granted, and should have been refused`);
  }

  /** Sends an attempt with `enqueue: false`, and returns whether the claim holds the key. */
  async tryAcquire(): Promise<boolean> {
    return (await this.sendAttempt({ enqueue: false })).held;
  }

  /**
   * Repeats the attempt until the claim holds the key. The delay between attempts is at most the backend's
   * `retryAfterMs`.
   */
  async attemptUntilHeld(timeoutMs: number = this.context.waitTimeoutMs): Promise<HeldStatus> {
    const { context } = this;
    const deadline = context.now() + timeoutMs;
    for (;;) {
      const status = await this.attempt();
      if (status.held) return status;
      assert.ok(context.now() < deadline, `claim ${this.id} was not granted within ${timeoutMs} ms`);
      await context.sleep(Math.min(status.retryAfterMs, context.shortLeaseMs / 10));
    }
  }

  /** Renews the lease, and asserts that the claim is still held. */
  async renewAndExpectHeld(): Promise<void> {
    assert.equal(await this.renew(), 'renewed', `the renewal of claim ${this.id}`);
  }

  /** Sends a renewal, and asserts that the backend reports the claim as lost. */
  async renewAndExpectLost(): Promise<void> {
    assert.equal(await this.renew(), 'lost', `the renewal of claim ${this.id}, which is lost`);
  }

  /** Withdraws the claim, and asserts that it was in the queue. */
  async withdrawAndExpectRemoved(): Promise<void> {
    await this.withdraw(true);
  }

  /** Sends a withdrawal, and asserts that the claim was not in the queue. */
  async withdrawAndExpectAbsent(): Promise<void> {
    await this.withdraw(false);
  }

  /** Sends a withdrawal, and asserts that the backend reports the claim as evicted. */
  async withdrawAndExpectEvicted(): Promise<void> {
    await this.withdraw('evicted');
  }

  /** Sends one renewal, and asserts that it does not succeed. It may reject, if the backend expects a later grant. */
  async renewAndExpectRefused(): Promise<void> {
    const [result] = await Promise.allSettled([(async () => this.backendClaim.renew(this.request.leaseMs))()]);
    if (result.status === 'fulfilled')
      assert.equal(result.value, 'lost', `the renewal of claim ${this.id}, which waits`);
  }

  /** Evicts the claim through `client`, and asserts that it was in the queue. */
  async evictAndExpectRemoved(client: LockBackend): Promise<void> {
    await this.evict(client, { wasInQueue: true });
  }

  /** Sends an eviction through `client`, and asserts that the claim was not in the queue. */
  async evictAndExpectAbsent(client: LockBackend): Promise<void> {
    await this.evict(client, { wasInQueue: false });
  }

  /** Sends one attempt with and one without `enqueue`, and asserts that both report that the claim was evicted. */
  async attemptAndExpectEvicted(): Promise<void> {
    for (const enqueue of [true, false]) {
      const error = await this.sendAttempt({ enqueue }).then(
        (response) => assert.fail(`an attempt of the evicted claim ${this.id} returned ${format(response)}`),
        (reason: unknown) => reason,
      );
      const isForced = error instanceof LockLostError && error.reason === 'forced';
      assert.ok(isForced, `an attempt of the evicted claim ${this.id} rejected with ${String(error)}`);
    }
  }

  /** Sends a renewal, and asserts that the backend reports the claim as evicted. */
  async renewAndExpectEvicted(): Promise<void> {
    assert.equal(await this.renew(), 'evicted', `the renewal of claim ${this.id}, which was evicted`);
  }

  /** Sends a final renewal that shortens the lease to `afterMs`, so that the claim expires after that time. */
  async shortenLease(afterMs: number): Promise<void> {
    assert.equal(await this.renew(afterMs), 'renewed', `the last renewal of claim ${this.id}`);
  }

  /** Sends an attempt, and then a withdrawal without waiting for the response to the attempt. */
  async withdrawDuringAttempt(): Promise<void> {
    const attempt = Promise.allSettled([this.backendClaim.attempt({ enqueue: true })]);
    let firstWithdrawal: MaybePromise<WithdrawResult> | undefined = this.backendClaim.withdraw();
    // Wait for the withdrawal that was just sent. Only a retry sends a new one.
    await this.callWithRetry(() => {
      const withdrawal = firstWithdrawal ?? this.backendClaim.withdraw();
      firstWithdrawal = undefined;
      return withdrawal;
    });
    await attempt;
  }

  /** Calls `notify` for each notification, until the returned function is called. */
  watch(notify: (status?: ClaimStatus) => void): () => void {
    const { name } = this.context.fixture;
    if (this.backendClaim.watch === undefined) {
      assert.fail(`claims of ${name} have no method watch. Implement it, or skip the cases that match /notif/.`);
    }
    return this.backendClaim.watch(notify);
  }

  /**
   * Asserts that at least `leaseMs` has passed since the last attempt or successful renewal of this claim, allowing for
   * clock drift. A case calls this method when the next claim is granted, to check that the backend did not expire this
   * claim early.
   */
  assertLeaseExpired(leaseMs: number): void {
    // Allow for 1 % of drift between the clocks of this process and of the store.
    const driftMs = leaseMs / 100 + 2;
    const remainingMs = this.renewedAt + leaseMs - driftMs - this.context.now();
    assert.ok(
      remainingMs <= 0,
      `claim ${this.id} had ${Math.ceil(remainingMs)} ms of its lease left when the next was granted`,
    );
  }

  /** Withdraws the claim, without asserting that it was in the queue. */
  async cleanUp(): Promise<void> {
    await this.callWithRetry(() => this.backendClaim.withdraw());
  }

  private callWithRetry<T>(
    call: () => MaybePromise<T>,
  ): Promise<{ readonly response: T; readonly wasRetried: boolean }> {
    return this.context.callWithRetry(call, this.canReject);
  }

  private async sendAttempt(options: { readonly enqueue: boolean }): Promise<ClaimStatus> {
    this.renewedAt = this.context.now();
    const { response } = await this.callWithRetry(() => this.backendClaim.attempt(options));
    // Validate the status, because the core uses its numbers as the lease duration and as the retry delay.
    assert.ok(
      isValidStatus(response),
      `an attempt of claim ${this.id} returned the invalid status ${format(response)}`,
    );
    return response;
  }

  private async renew(leaseMs = this.request.leaseMs): Promise<RenewResult> {
    const sentAt = this.context.now();
    const { response } = await this.callWithRetry(() => this.backendClaim.renew(leaseMs));
    if (response === 'renewed') this.renewedAt = sentAt;
    return response;
  }

  private async withdraw(expected: WithdrawResult): Promise<void> {
    const { response, wasRetried } = await this.callWithRetry(() => this.backendClaim.withdraw());
    if (!wasRetried) assert.equal(response, expected, `whether claim ${this.id} was in the queue when it withdrew`);
  }

  private async evict(client: LockBackend, { wasInQueue }: { readonly wasInQueue: boolean }): Promise<void> {
    const { key, id } = this.request;
    const { response, wasRetried } = await this.callWithRetry(() => client.evict(key, id));
    if (!wasRetried) assert.equal(response, wasInQueue, `whether claim ${id} was in the queue when it was evicted`);
  }

  private assertHeld(status: ClaimStatus): HeldStatus {
    if (!status.held) assert.fail(`claim ${this.id} should hold the key, but waits behind ${status.ahead}`);
    return status;
  }

  private assertWaiting(status: ClaimStatus, ahead: number): WaitingStatus {
    if (status.held) assert.fail(`claim ${this.id} should wait behind ${ahead}, but holds the key`);
    const actualAhead = status.ahead - this.context.countBackgroundHolders(this.request.key);
    assert.equal(actualAhead, ahead, `number of claims ahead of claim ${this.id}`);
    return status;
  }
}

function isValidStatus(status: ClaimStatus | undefined): boolean {
  if (status?.held) return typeof status.sequence === 'bigint' && status.leaseMs > 0;
  return status?.held === false && status.ahead >= 0 && status.retryAfterMs > 0 && status.retryAfterMs < Infinity;
}
