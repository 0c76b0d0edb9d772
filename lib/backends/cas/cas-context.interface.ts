import type { Clock, Random } from '../../utils/clock.js';
import type { CasStore } from './cas-store.interface.js';
import type { LeaseExpiry } from './lease-expiry.js';
import type { QueueWriter } from './queue-writer.js';
import type { RequestScheduler } from './request-scheduler.js';
import type { WatchPolicy } from './watch-policy.js';

/** The objects that all claims of one `CasBackend` share. */
export interface CasContext {
  readonly store: CasStore;
  readonly scheduler: RequestScheduler;
  readonly writer: QueueWriter;
  readonly leaseExpiry: LeaseExpiry;
  readonly watchPolicy: WatchPolicy;
  readonly clock: Clock;
  readonly random: Random;
}
