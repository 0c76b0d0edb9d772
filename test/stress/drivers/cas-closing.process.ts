import { type LockError, LockManager } from '../../../lib/core/index.js';
import { type BackendAddress, openBackend } from '../../support/backends/backend-address.js';
import { until } from '../../support/time/until.js';

/** What the process tells its parent: how its lock went, and what keeps it alive although it has no work. */
export type Report = 'was held' | LockError['code'] | readonly string[];

export interface Arguments {
  readonly address: BackendAddress;
  readonly waitMs: number;
}

const { address, waitMs } = JSON.parse(process.argv[2]!) as Arguments;

/**
 * How long the process may live after its last lock is released, in milliseconds. A MongoDB client keeps the process
 * alive until the backend closes it, after five seconds without use.
 */
const GRACE_MS = address.kind === 'mongodb' ? 15_000 : 5_000;
const LEASE_MS = 6_000;

const locks = new LockManager({ backend: await openBackend(address, 30_000) });
let isRenewed = false;
locks.subscribe(({ type }) => void (isRenewed ||= type === 'renewed'));
const report = await locks
  .run('key', { leaseMs: LEASE_MS, waitMs }, async (lock): Promise<Report> => {
    await until('the lock is renewed, or lost', () => isRenewed || !lock.held);
    lock.assertHeld();
    return 'was held';
  })
  .catch((error: LockError): Report => error.code);
process.send!(report);
// The process never closes its manager. This timer does not keep it alive.
setTimeout(() => process.send!(process.getActiveResourcesInfo(), () => process.exit(1)), GRACE_MS).unref();
