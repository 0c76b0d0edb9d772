import { expect, it } from '@jest/globals';
import { trackPromise } from '../support/backends/test-cluster.js';
import { History } from './history.js';
import { Machine } from './kernel/machine.js';
import { SeededRandom } from './kernel/seeded-random.js';
import { Simulation } from './kernel/simulation.js';
import { residue } from './oracles/residue.js';
import { Network } from './world/network.js';

it('a process that has crashed does not notice that its request has failed', async () => {
  const [simulation, rng] = [new Simulation(), new SeededRandom(1)];
  const context = { simulation, rng, history: new History(simulation), faultyUntil: 0, pace: 1 };
  const machine = new Machine(simulation, rng, 1);
  const network = new Network(context, machine, 'one', { latenciesMs: [5], slowdownFactor: 1 });
  const request = trackPromise(network.request(() => Promise.reject(new Error('the server refuses'))));
  machine.crash();
  await simulation.run(100, () => undefined);
  expect(request.state).toBe('pending');
});

it('the timer of a request that is still in flight is no residue', () => {
  const history = new History(new Simulation());
  const renewal = { process: 'one', claim: 'c', key: 'a', call: 'renew', now: 0 } as const;
  history.record('healed', {});
  history.record('sent', { ...renewal, leaseMs: 1_000, maxHolders: 1, enqueue: true });
  history.record('leftover', { where: 'one', what: 'timers', count: 1 });
  expect(residue.check(history.entries)).toEqual([]);
  history.record('failed', renewal);
  history.record('leftover', { where: 'one', what: 'timers', count: 1 });
  expect(residue.check(history.entries)).toEqual(['1 timers left in one']);
});
