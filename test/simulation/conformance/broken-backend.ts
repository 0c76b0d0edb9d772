import {
  type BackendClaim,
  type ClaimRequest,
  type ClaimStatus,
  type LockBackend,
  type QueueEntry,
} from '../../../lib/core/contract/lock-backend.interface.js';
import { MemoryBackend } from '../../../lib/entries/memory.js';
import type { FullFixture } from '../../support/conformance/full-fixture.interface.js';
import { countKeys } from '../../support/conformance/memory.fixture.js';
import { IdleClock } from '../../support/time/idle-clock.js';

/** The parts of a correct backend that a mistake replaces. The other parts stay as they are. */
export interface BackendOverrides extends Partial<
  Pick<LockBackend, 'list' | 'evict' | 'updateReservation' | 'records' | 'close'>
> {
  /** Changes the request that the store gets. */
  request?(request: ClaimRequest): ClaimRequest;
  /** Replaces methods of a claim. `claim` is the claim of the store. */
  claim?(claim: BackendClaim, request: ClaimRequest): Partial<BackendClaim>;
  /** Changes the status that an attempt or a notification reports. */
  status?(status: ClaimStatus, request: ClaimRequest): ClaimStatus;
  inspect?(queue: readonly QueueEntry[]): readonly QueueEntry[];
}

/** Makes a mistake in a correct store, which all clients share. */
export type BackendBug = (store: MemoryBackend, clock: IdleClock) => BackendOverrides;

/** Creates a correct backend with one mistake, in virtual time. */
export function createBrokenFixture(name: string, bug: BackendBug, clock = new IdleClock()): FullFixture {
  const store = new MemoryBackend({ clock, expires: true });
  const { request = (same) => same, claim, status, inspect, ...methods } = bug(store, clock);
  const getKey = (key: string): string => request({ key, id: '', maxHolders: 1, leaseMs: 1 }).key;
  const backend: LockBackend = {
    name: 'broken',
    claim: (original) => {
      const sound = store.claim(request(original));
      const broken = { ...sound, ...claim?.(sound, original) };
      const report = (real: ClaimStatus): ClaimStatus => status?.(real, original) ?? real;
      return {
        ...broken,
        attempt: async (options) => report(await broken.attempt(options)),
        watch: (notify) => broken.watch!((real) => notify(real && report(real))),
      };
    },
    inspect: async (key) => {
      const queue = await store.inspect(getKey(key));
      return inspect?.(queue) ?? queue;
    },
    list: (options) => store.list(options),
    evict: (key, id) => store.evict(getKey(key), id),
    updateReservation: (update) => store.updateReservation({ ...update, key: getKey(update.key) }),
    records: store.records,
    ...methods,
  };
  return { name, connect: () => backend, countLeftovers: () => countKeys(store), clock };
}
