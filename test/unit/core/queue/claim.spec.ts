import { describe, expect, it } from '@jest/globals';
import { Claim, type ClaimListener } from '../../../../lib/core/queue/claim.js';
import { Runtime } from '../../../../lib/core/runtime/runtime.js';
import type { BackendClaim, ClaimStatus } from '../../../../lib/entries/backend.js';
import { MemoryBackend } from '../../../../lib/entries/memory.js';
import { LockConfigError } from '../../../../lib/errors/lock-config.error.js';
import { systemRandom } from '../../../../lib/utils/clock.js';
import { VirtualClock } from '../../../support/time/virtual-clock.js';

const SPEC = { key: 'a', maxHolders: 1, leaseMs: 10_000, operation: undefined };
const GRANT: ClaimStatus = { held: true, sequence: 1n, leaseMs: 10_000 };

/** Records the names of its events. */
class RecordingClaim extends Claim {
  readonly events: string[] = [];
  protected readonly isInUse = true;
  protected readonly isReached = true;
  protected readonly listener: ClaimListener<RecordingClaim> = {
    onGranted: () => this.events.push('onGranted'),
    onGrantDiscarded: () => this.events.push('onGrantDiscarded'),
    onRefused: () => this.events.push('onRefused'),
    onFailed: () => this.events.push('onFailed'),
    onLost: () => this.events.push('onLost'),
    onLossHandled: () => this.events.push('onLossHandled'),
    onClosed: () => this.events.push('onClosed'),
  };
}

function startClaim(backend: MemoryBackend, id: string, isFinalAttempt = false): RecordingClaim {
  const runtime = new Runtime(backend, new VirtualClock(), systemRandom, { service: 'test', backend: backend.name });
  const claim = new RecordingClaim(runtime, { ...SPEC, id }, isFinalAttempt);
  claim.attempt();
  return claim;
}

describe('a claim', () => {
  it('is granted after a refusal, and closes when it is released', () => {
    const backend = new MemoryBackend();
    const [holder, waiter] = [startClaim(backend, '1'), startClaim(backend, '2')];
    holder.release();
    // The waiter holds the key by now, so this must not send another attempt.
    waiter.retryNow();
    waiter.release();
    expect(holder.events).toEqual(['onGranted', 'onClosed']);
    expect(waiter.events).toEqual(['onRefused', 'onGranted', 'onClosed']);
  });

  it('closes when its final attempt is refused', () => {
    const backend = new MemoryBackend();
    startClaim(backend, '1');
    expect(startClaim(backend, '2', true).events).toEqual(['onRefused', 'onClosed']);
  });

  it('reports a loss once, before and after its withdrawal', () => {
    const claim = startClaim(new MemoryBackend(), '1');
    claim.markLost('max-hold');
    claim.markLost('max-hold');
    expect(claim.events).toEqual(['onGranted', 'onLost', 'onClosed', 'onLossHandled']);
  });

  it('reports its close when it lapses, and not again when it is released', () => {
    const claim = startClaim(new MemoryBackend(), '1');
    claim.onLeaseExpired();
    claim.release();
    expect(claim.events).toEqual(['onGranted', 'onLost', 'onClosed', 'onLossHandled']);
  });

  it('stops after a permanent error', () => {
    class RejectingBackend extends MemoryBackend {
      override claim(): BackendClaim {
        const attempt = (): never => {
          throw new LockConfigError('permission denied');
        };
        return { attempt, renew: () => 'lost', withdraw: () => false };
      }
    }
    const claim = startClaim(new RejectingBackend(), '1');
    expect([claim.isPending, claim.events.toSorted()]).toEqual([false, ['onClosed', 'onFailed']]);
  });

  it('throws instead of making a transition that is not in its table', () => {
    const claim = startClaim(new MemoryBackend(), '1');
    expect(() => claim.onSuccess(GRANT)).toThrow('cannot change from held to held');
    claim.release();
    expect(() => claim.onSuccess(GRANT)).toThrow('cannot change from closed to held');
    expect(claim.events).toEqual(['onGranted', 'onClosed']);
  });
});
