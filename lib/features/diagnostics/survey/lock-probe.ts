import { randomUUID } from 'node:crypto';
import { INTERNALS } from '../../../core/api/internals.js';
import { INTERNAL_KEY_PREFIX } from '../../../core/api/keys.js';
import { LockManager } from '../../../core/lock-manager.js';
import { CALL_TIMEOUT_MS } from '../../../core/runtime/backend-call.js';
import { isLockError } from '../../../errors/is-lock-error.js';
import { getMessageWithoutDocsLink } from '../../../errors/messages.js';

/** The result of a probe counts for this long. */
const EVIDENCE_LIFETIME_MS = 15_000;
const RUN_OPTIONS = { waitMs: 0, backendTimeoutMs: CALL_TIMEOUT_MS, operation: 'LockProbe' };

/** Why the backend did not grant or release the lock of a probe. */
export interface ProbeFailure {
  readonly message: string;
  /** Whether the cause is in the settings or the permissions of the process that made the probe. */
  readonly isConfigError: boolean;
}

/** Takes and releases a test lock, because a backend that is full or read-only still answers reads. */
export class LockProbe {
  private lastFailure: ProbeFailure | undefined;
  private lastSuccessStartedAt = -Infinity;
  private lastEndedAt = -Infinity;
  private inProgress: Promise<void> | undefined;

  constructor(private readonly locks: LockManager) {}

  /** Undefined unless the last probe has failed recently. */
  get failure(): ProbeFailure | undefined {
    return performance.now() - this.lastEndedAt < EVIDENCE_LIFETIME_MS ? this.lastFailure : undefined;
  }

  /** Whether the last probe has succeeded, and is recent. */
  get hasEvidence(): boolean {
    return this.lastFailure === undefined && performance.now() - this.lastSuccessStartedAt < EVIDENCE_LIFETIME_MS;
  }

  /** Starts a probe unless one is in progress, and waits for it. Errors do not cause a rejection. */
  async run(): Promise<void> {
    if (this.locks.isClosed) return;
    await (this.inProgress ??= this.probe().finally(() => (this.inProgress = undefined)));
  }

  private async probe(): Promise<void> {
    const startedAt = performance.now();
    // A lock manager of its own keeps the probe out of the figures of the application, and lets an idle one stay idle.
    const manager = new LockManager({ backend: this.locks.backend, drainMs: 0 });
    // Each probe has its own key, so that it never waits for another, or for the claim of an earlier one that failed.
    const key = `${INTERNAL_KEY_PREFIX}probe:${randomUUID()}`;
    try {
      // `run` limits the wait for the release. The array keeps it from awaiting that promise without a limit.
      const [release] = await manager[INTERNALS].run(key, RUN_OPTIONS, (lock) => [lock.release()]);
      if (!(await release)) throw new Error('the lock was granted, but its release was not confirmed');
      this.lastFailure = undefined;
      this.lastSuccessStartedAt = startedAt;
    } catch (error) {
      this.lastFailure = toFailure(error);
    }
    this.lastEndedAt = performance.now();
    // A failure to close must not end the process, and says nothing about the locks.
    await manager.close().catch(() => undefined);
  }
}

function toFailure(error: unknown): ProbeFailure {
  if (!isLockError(error)) return { message: getMessageWithoutDocsLink(error), isConfigError: false };
  // The cause has the same message without the random key.
  return { message: getMessageWithoutDocsLink(error.cause ?? error), isConfigError: error.code === 'LOCK_CONFIG' };
}
