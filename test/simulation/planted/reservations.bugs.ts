import { type ClaimRequest, type LockBackend, type ReservationRequest } from '../../../lib/entries/backend.js';
import { QueueDraft } from '../../../lib/backends/cas/queue-draft.js';
import { type LocalClaim } from '../../../lib/core/queue/local-claim.js';
import { LocalQueue } from '../../../lib/core/queue/local-queue.js';
import { type ReservationEntry } from '../../../lib/core/reservations/reservation-entry.js';
import { Reservations } from '../../../lib/core/reservations/reservations.js';
import { createCasReservationsFamily } from '../families/cas.family.js';
import { type Family } from '../families/family.js';
import { createMemoryReservationsFamily } from '../families/memory.family.js';
import { createRedisReservationsFamily } from '../families/redis.family.js';
import { replaceLeaseRule } from './cas.bugs.js';
import { type PlantedBug, replaceMethod } from './planted-bug.js';
import { changeScript } from './redis.bugs.js';

/** Bugs in reservations, in the core and in each kind of backend. */
export const reservationsBugs: readonly PlantedBug[] = [
  {
    name: 'a change of a reservation ignores the revision, so a delayed request undoes a later success',
    caughtBy: 'reservations',
    byNoOther: true,
    firstSeed: 314,
    family: withChangedRequests(async (request, backend) => {
      if (request.type !== 'change') return request;
      const { entry } = await backend.updateReservation!({ type: 'read', key: request.key });
      return { ...request, revision: entry?.reservation?.revision ?? request.revision };
    }),
  },
  {
    name: 'a reservation lasts for twice its ttlMs',
    caughtBy: 'reservations',
    family: withChangedRequests(async (request) =>
      request.type === 'read' ? request : { ...request, ttlMs: 2 * request.ttlMs },
    ),
  },
  {
    name: 'the undo of a refused cart ignores the revision, and removes a reservation that another call relies on',
    caughtBy: 'reservations',
    firstSeed: 1_176,
    family: createMemoryReservationsFamily(),
    plant: () =>
      replaceMethod(Reservations.prototype, 'undo', () => {
        return async function (this: Reservations, created: ReadonlyMap<string, ReservationEntry>, options: never) {
          for (const [key, { reservation, sequence }] of created) {
            await this['change']({ key, owner: reservation.owner, sequence }, 0, options);
          }
        };
      }),
  },
  {
    name: 'the claim of a run is handed off to a local waiter, past the reservation',
    caughtBy: 'reservations',
    firstSeed: 512,
    family: createMemoryReservationsFamily(),
    plant: () =>
      replaceMethod(LocalQueue.prototype, 'canHandOff', (canHandOff) => {
        return function (this: never, claim: LocalClaim, waiter: never) {
          const spec: LocalClaim['spec'] = { ...claim.spec, reservationSequence: undefined };
          return canHandOff.call(this, Object.create(claim, { spec: { value: spec } }) as never, waiter);
        };
      }),
  },
  {
    name: 'compare-and-swap: the exact lease of a reservation counts its age twice',
    caughtBy: 'reservations',
    family: createCasReservationsFamily(),
    plant: () =>
      replaceLeaseRule('getReservationDeadline', (getReservationDeadline) => (roundTrip, ageMs, ...rest) => {
        return getReservationDeadline(roundTrip, 2 * ageMs, ...rest);
      }),
  },
  {
    name: 'compare-and-swap: an extension of a reservation keeps the time from which the reservation counts',
    caughtBy: 'reservations',
    family: createCasReservationsFamily(),
    plant: () =>
      replaceMethod(QueueDraft.prototype, 'renew', (renew) => {
        return function (this: QueueDraft, id: string, leaseMs: number) {
          const { heartbeatAt } = this.get(id)!;
          renew.call(this as never, id as never, leaseMs as never);
          this.replace({ ...this.get(id)!, heartbeatAt });
        };
      }),
  },
  {
    name: 'compare-and-swap: a waiter that is renumbered after a run does not mark the waiters behind it',
    caughtBy: 'token order',
    firstSeed: 35,
    family: createCasReservationsFamily(),
    plant: () =>
      replaceMethod(QueueDraft.prototype, 'renumber', (renumber) => {
        return function (this: never, ...args) {
          const restore = replaceMethod(QueueDraft.prototype, 'markWaitersForRenumbering', () => () => undefined);
          renumber.apply(this, args);
          restore();
        };
      }),
  },
  {
    name: 'Redis: the waiters keep their sequences when a run starts',
    caughtBy: 'token order',
    // The scores order the queue, so the run takes a score below the reservation's, but reports a new sequence.
    family: createRedisReservationsFamily(
      changeScript(
        [
          `redis.call('ZADD', queue, sequence + i + (score - math.floor(score)), entries[2 * i - 1])`,
          `if i == 1 then sequence = math.floor(score) - 1 end`,
        ],
        [`  notifyWaiter(queue, 2)\n  return sequence`, `  notifyWaiter(queue, 2)\n  return issuedSequence`],
      ),
    ),
  },
];

/** Returns the memory family with a store that changes each request on a reservation before it executes it. */
function withChangedRequests(
  change: (request: ReservationRequest, backend: LockBackend) => Promise<ReservationRequest>,
): Family {
  return createMemoryReservationsFamily((backend) =>
    Object.assign(Object.create(backend) as LockBackend, {
      claim: (request: ClaimRequest) => backend.claim(request),
      updateReservation: async (request: ReservationRequest) =>
        backend.updateReservation!(await change(request, backend)),
    }),
  );
}
