import { type Random } from '../../../lib/utils/clock.js';
import { ZooKeeperBackend } from '../../../lib/entries/zookeeper.js';
import { SimulatedDriver } from './simulated-driver.js';
import { type Ensemble } from './ensemble.js';
import { SimulatedRelay } from './simulated-relay.js';
import { type NetworkLink } from './wire.js';

/** Returns the real backend, connected to a simulated ensemble. */
export function createSimulatedBackend(
  ensemble: Ensemble,
  link: NetworkLink,
  { sessionMs: sessionTimeoutMs, random }: { readonly sessionMs: number; readonly random: Pick<Random, 'fraction'> },
): ZooKeeperBackend {
  const relays: SimulatedRelay[] = [];
  return new ZooKeeperBackend(
    { connect: ensemble.members.map(({ index }) => `server-${index}`).join(','), sessionTimeoutMs },
    {
      clock: link.clock,
      defer: (call) => call(),
      createRelay: ({ sessionTimeoutMs }) => {
        const first = Math.floor(random.fraction() * ensemble.members.length);
        const relay = new SimulatedRelay(ensemble, link, sessionTimeoutMs, String(relays.length), first);
        relays.push(relay);
        return relay;
      },
      createDriverHandle: async () => new SimulatedDriver(link, (address) => relays[Number(address)]!),
    },
  );
}
