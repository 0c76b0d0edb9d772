import { type BackendClaim, type ClaimRequest, type Clock, type LockBackend } from '../../../lib/backends/index.js';
import { MemoryBackend } from '../../../lib/backends/memory/index.js';
import { type Simulation } from '../kernel/simulation.js';
import { Order } from '../world/network.js';
import { type Client, type Family } from './family.js';
import { COMMON_FAULTS } from '../history.js';

/** The reference: the memory backend behind a slow network. */
export function memoryFamily(through: (backend: LockBackend) => LockBackend = (backend) => backend): Family {
  return {
    name: 'memory',
    drift: 0.0099,
    faults: [...COMMON_FAULTS],
    latenciesMs: [0, 1, 1, 5, 30],
    slower: 100,
    leasesMs: [100, 300, 500, 5_000],
    pace: 1,
    open({ simulation }) {
      const memory = new MemoryBackend({ clock: trueClock(simulation), expires: true });
      const backend = through(memory);
      return {
        connect: (client) => ({
          name: 'memory',
          claim: (request) => farClaim(backend, request, client),
          inspect: (key) => memory.inspect(key),
          list: (options) => memory.list(options),
          evict: (key, id) => client.network.ask(() => memory.evict(key, id), { order: new Order() }),
        }),
        residue: () => (memory as unknown as { readonly queues: ReadonlyMap<string, unknown> }).queues.size,
      };
    },
  };
}

/** The calls of a claim take effect in the order in which they were sent. */
function farClaim(backend: LockBackend, request: ClaimRequest, { network }: Client): BackendClaim {
  const claim = backend.claim(request);
  const delivery = { order: new Order() };
  return {
    attempt: (options) => network.ask(async () => claim.attempt(options), delivery),
    renew: (leaseMs) => network.ask(async () => claim.renew(leaseMs), delivery),
    withdraw: () => network.ask(async () => claim.withdraw(), delivery),
    watch: (notify) => {
      let watched = true;
      const unwatch = claim.watch!((status) => network.tell(() => watched && notify(status)));
      return () => {
        watched = false;
        unwatch();
      };
    },
  };
}

/** Returns the clock of the store. It is exact and has no timers. */
function trueClock(simulation: Simulation): Clock {
  return {
    now: () => simulation.time,
    wall: () => 1_800_000_000_000 + simulation.time,
    setTimeout: () => {
      throw new Error('the clock of the store has no timers');
    },
  };
}
