import {
  type BackendClaim,
  type ClaimRequest,
  type LockBackend,
  type ReservationRequest,
  type ReservationResponse,
} from '../../../lib/entries/backend.js';
import { type Clock } from '../../../lib/utils/clock.js';
import { MemoryBackend } from '../../../lib/entries/memory.js';
import { type Simulation } from '../kernel/simulation.js';
import { OrderedChannel } from '../world/network.js';
import { type SimulationContext } from '../world/simulation-context.js';
import { type Client, type Family } from './family.js';
import { COMMON_FAULTS } from '../history.js';

const LATE_REQUEST_MS = 600;

/** The reference: the memory backend behind a slow network. */
export function createMemoryFamily(through: (backend: LockBackend) => LockBackend = (backend) => backend): Family {
  return {
    name: 'memory',
    drift: 0.0099,
    faults: [...COMMON_FAULTS],
    latenciesMs: [0, 1, 1, 5, 30],
    slowdownFactor: 100,
    leasesMs: [100, 300, 500, 5_000],
    pace: 1,
    open(context) {
      const memory = new MemoryBackend({ clock: createExactClock(context.simulation), expires: true });
      const backend = through(memory);
      return {
        connect: (client) => ({
          name: 'memory',
          claim: (request) => createRemoteClaim(backend, request, client),
          updateReservation: (request) => sendReservationRequest(backend, request, client, context),
          inspect: (key) => memory.inspect(key),
          list: (options) => memory.list(options),
          records: memory.records,
          evict: (key, id) => client.network.request(() => memory.evict(key, id), { order: new OrderedChannel() }),
        }),
        countLeftovers: () => (memory as unknown as { readonly queues: ReadonlyMap<string, unknown> }).queues.size,
      };
    },
  };
}

/** The memory family with reservations. Their requests keep no order, and some arrive after their call has ended. */
export function createMemoryReservationsFamily(through?: (backend: LockBackend) => LockBackend): Family {
  const family = createMemoryFamily(through);
  const faults = [...family.faults, 'executed late'] as const;
  return { ...family, name: 'memory-reservations', faults, reservations: { maxLateMs: 0 } };
}

/** Some requests are executed once more, so much later that other calls have succeeded meanwhile. */
function sendReservationRequest(
  backend: LockBackend,
  request: ReservationRequest,
  { network }: Client,
  { simulation, rng, faultyUntil }: SimulationContext,
): Promise<ReservationResponse> {
  const execute = async (): Promise<ReservationResponse> => backend.updateReservation!(request);
  const executeAndRepeat = (): Promise<ReservationResponse> => {
    const isRepeated = simulation.time < faultyUntil && rng.chance(0.3);
    if (isRepeated) simulation.at(simulation.time + rng.fraction() * LATE_REQUEST_MS, () => void execute());
    return execute();
  };
  return network.request(executeAndRepeat, { lateMs: LATE_REQUEST_MS });
}

/** The calls of a claim take effect in the order in which they were sent. */
function createRemoteClaim(backend: LockBackend, request: ClaimRequest, { network }: Client): BackendClaim {
  const claim = backend.claim(request);
  const delivery = { order: new OrderedChannel() };
  return {
    attempt: (options) => network.request(async () => claim.attempt(options), delivery),
    renew: (leaseMs) => network.request(async () => claim.renew(leaseMs), delivery),
    withdraw: () => network.request(async () => claim.withdraw(), delivery),
    watch: (notify) => {
      let watched = true;
      const unwatch = claim.watch!((status) => network.deliver(() => watched && notify(status)));
      return () => {
        watched = false;
        unwatch();
      };
    },
  };
}

/** Returns the clock of the store. It is exact and has no timers. */
function createExactClock(simulation: Simulation): Clock {
  const refuseTimer = (): never => {
    throw new Error('the clock of the store has no timers');
  };
  return {
    now: () => simulation.time,
    wall: () => 1_800_000_000_000 + simulation.time,
    setTimeout: refuseTimer,
    setImmediate: refuseTimer,
  };
}
