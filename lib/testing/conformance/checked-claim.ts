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
} from '../../core/lock-backend.interface.js';
import { LockLostError } from '../../errors/lock-lost.error.js';
import type { BackendFixture } from './backend-fixture.interface.js';

/** The members of the test context that a checked claim uses. */
interface ClaimTestContext {
  readonly fixture: BackendFixture;
  readonly leaseMs: number;
  readonly patienceMs: number;
  now(): number;
  sleep(forMs: number): Promise<void>;
  becomes<T>(expected: T, read: () => T | Promise<T>, what: string): Promise<void>;
  bystanders(key: string): number;
  untilAnswered<T>(
    call: () => MaybePromise<T>,
    mayReject: boolean,
  ): Promise<{ readonly answer: T; readonly repeated: boolean }>;
}

/**
 * A claim whose methods call the backend and assert the answer: `await second.waits(1)`.
 *
 * If the fixture allows that calls reject, a rejected call is repeated until it is answered. The answer to a repeated
 * withdrawal or eviction is not checked, because the first call may have removed the claim.
 */
export class CheckedClaim {
  /** When the latest attempt or successful renewal was sent. The lease cannot end earlier than `leaseMs` after it. */
  private renewedAt = 0;

  constructor(
    private readonly trial: ClaimTestContext,
    readonly request: ClaimRequest,
    private readonly claim: BackendClaim,
    /** Whether its calls may reject, whatever the fixture says. */
    private readonly mayReject: boolean,
  ) {}

  get id(): string {
    return this.request.id;
  }

  get maxHolders(): number {
    return this.request.maxHolders;
  }

  /** Joins the queue or repeats its attempt, and returns the status. Asserts nothing. */
  async attempts(): Promise<ClaimStatus> {
    return this.send({ enqueue: true });
  }

  /** Attempts, and must be granted. */
  async holds(): Promise<HeldStatus> {
    return this.assertHeld(await this.attempts());
  }

  /** Attempts, and must wait behind this number of claims. Bystanders of the trial do not count. */
  async waits(ahead: number): Promise<WaitingStatus> {
    return this.assertWaiting(await this.attempts(), ahead);
  }

  /**
   * Attempts until it waits behind this number of claims, and must not be granted. A claim with a short lease uses this
   * and `acquires`, because it may have to wait for the end of its own earlier session.
   */
  async movesUpTo(ahead: number): Promise<void> {
    const countAhead = async (): Promise<number> => {
      const status = await this.attempts();
      if (status.held) assert.fail(`claim ${this.id} should wait behind ${ahead}, but holds the key`);
      return status.ahead - this.trial.bystanders(this.request.key);
    };
    await this.trial.becomes(ahead, countAhead, `number of claims ahead of claim ${this.id}`);
  }

  /** Attempts with `enqueue: false`, and must be granted. */
  async holdsWithoutWaiting(): Promise<HeldStatus> {
    return this.assertHeld(await this.send({ enqueue: false }));
  }

  /** Attempts with `enqueue: false`, and must be refused. */
  async isRefused(): Promise<void> {
    assert.equal(await this.isGranted(), false, `claim ${this.id} was granted, and should have been refused`);
  }

  /** Attempts with `enqueue: false`. Returns whether it was granted. */
  async isGranted(): Promise<boolean> {
    return (await this.send({ enqueue: false })).held;
  }

  /** Attempts until it is granted, at least as often as the backend demands. */
  async acquires(withinMs: number = this.trial.patienceMs): Promise<HeldStatus> {
    const { trial } = this;
    const deadline = trial.now() + withinMs;
    for (;;) {
      const status = await this.attempts();
      if (status.held) return status;
      assert.ok(trial.now() < deadline, `claim ${this.id} was not granted within ${withinMs} ms`);
      await trial.sleep(Math.min(status.retryAfterMs, trial.leaseMs / 10));
    }
  }

  /** Renews, and must still be held. */
  async renews(): Promise<void> {
    assert.equal(await this.renew(), 'renewed', `the renewal of claim ${this.id}`);
  }

  /** Renews, and must be lost. */
  async cannotRenew(): Promise<void> {
    assert.equal(await this.renew(), 'lost', `the renewal of claim ${this.id}, which is lost`);
  }

  /** Withdraws, and must have been in the queue. */
  async withdraws(): Promise<void> {
    await this.withdraw({ wasQueued: true });
  }

  /** Withdraws, and must not have been in the queue. */
  async cannotWithdraw(): Promise<void> {
    await this.withdraw({ wasQueued: false });
  }

  /** Is evicted by the client, and must have been in the queue. */
  async isEvictedBy(client: LockBackend): Promise<void> {
    await this.evict(client, { wasQueued: true });
  }

  /** Is evicted by the client, and must not have been in the queue. */
  async cannotBeEvictedBy(client: LockBackend): Promise<void> {
    await this.evict(client, { wasQueued: false });
  }

  /** Attempts with and without `enqueue`. Both attempts must report that the claim was evicted. */
  async attemptsAfterEviction(): Promise<void> {
    for (const enqueue of [true, false]) {
      const error = await this.send({ enqueue }).then(
        (answer) => assert.fail(`an attempt of the evicted claim ${this.id} returned ${format(answer)}`),
        (reason: unknown) => reason,
      );
      const isForced = error instanceof LockLostError && error.reason === 'forced';
      assert.ok(isForced, `an attempt of the evicted claim ${this.id} rejected with ${String(error)}`);
    }
  }

  /** Renews. The renewal must report that the claim was evicted. */
  async renewsAfterEviction(): Promise<void> {
    assert.equal(await this.renew(), 'evicted', `the renewal of claim ${this.id}, which was evicted`);
  }

  /** Renews for the last time, so that the claim ends after `afterMs`. */
  async endsAfter(afterMs: number): Promise<void> {
    assert.equal(await this.renew(afterMs), 'renewed', `the last renewal of claim ${this.id}`);
  }

  /** Sends an attempt, and a withdrawal before the attempt is answered. */
  async withdrawsDuringAttempt(): Promise<void> {
    const attempt = Promise.allSettled([this.claim.attempt({ enqueue: true })]);
    let sent: MaybePromise<boolean> | undefined = this.claim.withdraw();
    await this.untilAnswered(() => {
      const withdrawal = sent ?? this.claim.withdraw();
      sent = undefined;
      return withdrawal;
    });
    await attempt;
  }

  /** Calls `notify` for each notification, until the returned function is called. */
  watch(notify: (status?: ClaimStatus) => void): () => void {
    const { name } = this.trial.fixture;
    if (this.claim.watch === undefined) {
      assert.fail(`claims of ${name} have no method watch. Implement it, or skip the cases that match /notif/.`);
    }
    return this.claim.watch(notify);
  }

  /**
   * Asserts that the lease of this claim, which sends nothing more, has ended. Called when the next claim is granted.
   */
  assertLeaseEnded(leaseMs: number): void {
    // Two clocks may drift apart by 1 %.
    const driftMs = leaseMs / 100 + 2;
    const leftMs = this.renewedAt + leaseMs - driftMs - this.trial.now();
    assert.ok(leftMs <= 0, `claim ${this.id} had ${Math.ceil(leftMs)} ms of its lease left when the next was granted`);
  }

  /** Withdraws, whether the claim is in the queue or not. */
  async cleanUp(): Promise<void> {
    await this.untilAnswered(() => this.claim.withdraw());
  }

  private untilAnswered<T>(call: () => MaybePromise<T>): Promise<{ readonly answer: T; readonly repeated: boolean }> {
    return this.trial.untilAnswered(call, this.mayReject);
  }

  private async send(options: { readonly enqueue: boolean }): Promise<ClaimStatus> {
    this.renewedAt = this.trial.now();
    const { answer } = await this.untilAnswered(() => this.claim.attempt(options));
    // A wrong number would make a lease or a pause of any length.
    assert.ok(isValid(answer), `an attempt of claim ${this.id} was answered with ${format(answer)}`);
    return answer;
  }

  private async renew(leaseMs = this.request.leaseMs): Promise<RenewResult> {
    const sentAt = this.trial.now();
    const { answer } = await this.untilAnswered(() => this.claim.renew(leaseMs));
    if (answer === 'renewed') this.renewedAt = sentAt;
    return answer;
  }

  private async withdraw({ wasQueued }: { readonly wasQueued: boolean }): Promise<void> {
    const { answer, repeated } = await this.untilAnswered(() => this.claim.withdraw());
    if (!repeated) assert.equal(answer, wasQueued, `whether claim ${this.id} was in the queue when it withdrew`);
  }

  private async evict(client: LockBackend, { wasQueued }: { readonly wasQueued: boolean }): Promise<void> {
    const { key, id } = this.request;
    const { answer, repeated } = await this.untilAnswered(() => client.evict(key, id));
    if (!repeated) assert.equal(answer, wasQueued, `whether claim ${id} was in the queue when it was evicted`);
  }

  private assertHeld(status: ClaimStatus): HeldStatus {
    if (!status.held) assert.fail(`claim ${this.id} should hold the key, but waits behind ${status.ahead}`);
    return status;
  }

  private assertWaiting(status: ClaimStatus, ahead: number): WaitingStatus {
    if (status.held) assert.fail(`claim ${this.id} should wait behind ${ahead}, but holds the key`);
    const counted = status.ahead - this.trial.bystanders(this.request.key);
    assert.equal(counted, ahead, `number of claims ahead of claim ${this.id}`);
    return status;
  }
}

function isValid(status: ClaimStatus | undefined): boolean {
  if (status?.held) return typeof status.sequence === 'bigint' && status.leaseMs > 0;
  return status?.held === false && status.ahead >= 0 && status.retryAfterMs > 0 && status.retryAfterMs < Infinity;
}
