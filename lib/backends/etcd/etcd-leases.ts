import { type Clock, type Instant, readClocks, systemClock } from '../../core/clock.js';
import { notSent } from '../../errors/not-sent.error.js';
import { getRemainingLeaseMs } from '../../core/lease.js';
import type { EtcdGateway } from './etcd-gateway.js';

/** A lease of etcd must last for so many times as long as the claims that are written with it. */
const MARGIN = 1.25;

/**
 * Deletes the queues of crashed processes. etcd does not tell when a key was written, but it deletes a key when the lease
 * of the key ends. It measures that with a clock that is never set, and a new leader starts to count again.
 *
 * Each write gives the queue a lease that will outlast its claims, and that is never renewed. So a queue is deleted only
 * if no process writes it any more. A lease serves many writes, and ends after two leases of the claims.
 */
export class EtcdLeases {
  /** By their duration in seconds. */
  private readonly leases = new Map<number, { readonly id: Promise<string>; readonly askedAt: Instant }>();

  constructor(
    private readonly gateway: EtcdGateway,
    private readonly clock: Clock = systemClock,
  ) {}

  /** Returns the id of a lease that lasts for longer than `deadAfterMs`. */
  idFor(deadAfterMs: number): Promise<string> {
    const seconds = Math.max(1, Math.round((2 * deadAfterMs) / 1_000));
    const present = this.leases.get(seconds);
    // Nothing is left if this machine may have slept, because the lease went on.
    const leftMs = present && getRemainingLeaseMs(this.clock, present.askedAt, 1_000 * seconds);
    if (present !== undefined && leftMs !== undefined && leftMs > deadAfterMs * MARGIN) return present.id;
    const askedAt = readClocks(this.clock);
    const id = this.gateway.call<{ readonly ID: string }>('/v3/lease/grant', { TTL: seconds }).then(
      ({ ID }) => ID,
      (error: Error) => {
        this.forget();
        throw notSent(error);
      },
    );
    this.leases.set(seconds, { askedAt, id });
    return id;
  }

  /** Grants new leases from now on, because etcd may have lost the present ones. */
  forget(): void {
    this.leases.clear();
  }
}
