import { type Clock, type Instant, readClocks, systemClock } from '../../core/clock.js';
import { toNotSentError } from '../../errors/not-sent.error.js';
import { getRemainingLeaseMs } from '../../core/lease.js';
import type { EtcdGateway } from './etcd-gateway.js';

/** An etcd lease is only reused while its remaining time exceeds the lifetime of the claims by this factor. */
const MIN_LIFETIME_FACTOR = 1.25;

/**
 * Provides the etcd leases that remove the queues of crashed processes. etcd does not report when a key was written,
 * but it deletes a key when the attached lease expires. etcd measures its leases with a monotonic clock, and restarts
 * them when a new leader is elected.
 *
 * Each write attaches the queue to an etcd lease that outlasts the claims in the queue. An etcd lease is never renewed.
 * So etcd deletes a queue once no process writes that queue anymore, and not earlier. An etcd lease lasts about twice
 * as long as the claims, and is shared by many writes.
 */
export class EtcdLeases {
  /** The most recent etcd lease for each duration in seconds. */
  private readonly leases = new Map<number, { readonly id: Promise<string>; readonly requestedAt: Instant }>();

  constructor(
    private readonly gateway: EtcdGateway,
    private readonly clock: Clock = systemClock,
  ) {}

  /** Returns the id of an etcd lease that lasts longer than `claimLifetimeMs`. Requests a new one if necessary. */
  getLeaseId(claimLifetimeMs: number): Promise<string> {
    const ttlSeconds = Math.max(1, Math.round((2 * claimLifetimeMs) / 1_000));
    const cached = this.leases.get(ttlSeconds);
    // An etcd lease is not reused if this machine may have been suspended, because the lease kept running on the
    // server.
    const remainingMs = cached && getRemainingLeaseMs(this.clock, cached.requestedAt, 1_000 * ttlSeconds);
    if (cached !== undefined && remainingMs !== undefined && remainingMs > claimLifetimeMs * MIN_LIFETIME_FACTOR)
      return cached.id;
    const requestedAt = readClocks(this.clock);
    const id = this.gateway.call<{ readonly ID: string }>('/v3/lease/grant', { TTL: ttlSeconds }).then(
      ({ ID }) => ID,
      (error: Error) => {
        this.clear();
        throw toNotSentError(error);
      },
    );
    this.leases.set(ttlSeconds, { requestedAt, id });
    return id;
  }

  /** Clears the cached etcd leases after an error, because etcd may have lost them. */
  clear(): void {
    this.leases.clear();
  }
}
