import type { FullSelection } from '../conformance/full-fixture.interface.js';

// The semaphore modes wait for the same leases again, so the gate runs most of them only in virtual time.

/** The cases that the gate runs on one server of each family: Redis, ZooKeeper and PostgreSQL. */
export const CLAIMS_AND_LOCKS = { except: ['load', 'semaphore'] } as const satisfies FullSelection;

/** All cases except those of `LOAD`. */
export const WITHOUT_LOAD = { except: ['load'] } as const satisfies FullSelection;

/** The cases of load and of process exit. They take a minute, and need the machine to themselves. */
export const LOAD = { only: ['load'] } as const satisfies FullSelection;
