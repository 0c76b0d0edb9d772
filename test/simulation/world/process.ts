import { type LockBackend } from '../../../lib/entries/backend.js';
import { type LockEvent, LockManager } from '../../../lib/core/index.js';
import { type Family, type Store } from '../families/family.js';
import { type Fault, KEY_EVENTS } from '../history.js';
import { Machine } from '../kernel/machine.js';
import { type SimulationContext } from './simulation-context.js';
import { Network } from './network.js';
import { RecordingBackend } from './recording-backend.js';

export interface Process {
  readonly name: string;
  readonly family: Family;
  readonly machine: Machine;
  readonly network: Network;
  readonly backend: LockBackend;
  readonly locks: LockManager;
}

export function startProcess(context: SimulationContext, family: Family, store: Store, name: string): Process {
  const { simulation, rng, history } = context;
  const machine = new Machine(simulation, rng, 1 + rng.oneOf(-1, 1, 2 * rng.fraction() - 1) * family.drift);
  const network = new Network(context, machine, name, family);
  const random = { id: () => `${rng.below(2 ** 32)}-${name.replaceAll(' ', '-')}`, fraction: () => rng.fraction() };
  const backend = new RecordingBackend(
    store.connect({ process: name, machine, network, random }),
    name,
    machine,
    history,
  );
  const options = {
    backend,
    leaseMs: rng.oneOf(...family.leasesMs),
    waitMs: 2_000,
    maxLocalHandOffs: rng.oneOf(0, 1, 3, 16),
    drainMs: 500,
  };
  const locks = new LockManager(options, { clock: machine, random });
  const process = { name, family, machine, network, backend, locks };
  if (rng.chance(0.7)) {
    locks.subscribe((event: LockEvent) => {
      const { key, operation: caller } = event;
      const type = KEY_EVENTS.find((each) => each === event.type);
      if (caller !== undefined && type !== undefined) history.record('emitted', { caller, key, type });
      if (type === 'queued') injectFaultByChance(process, context, 0.1);
    });
  }
  machine.onWake = () => history.record('woke', { process: name, now: machine.now() });
  history.record('started', { process: name, backend: backend.name, latencyMs: network.latencyMs });
  return process;
}

/** Injects one of the faults that can happen to a process. */
export function injectFault(process: Process, context: SimulationContext): void {
  const { rng, pace } = context;
  const { machine, network } = process;
  if (machine.isDead) return;
  const fault = rng.oneOf<Fault>('stall', 'short sleep', 'sleep', 'wall clock set', 'cut', 'cut', 'cut');
  context.history.record('fault', { fault, process: process.name });
  if (fault === 'stall') machine.stall(pace * rng.oneOf(20, 120, 400, 1_200));
  // Too short to be distinguished from clock drift.
  if (fault === 'short sleep') machine.suspend(4);
  if (fault === 'sleep') machine.suspend(pace * rng.oneOf(200, 1_500));
  if (fault === 'wall clock set') machine.shiftWallClock(rng.oneOf(-5_000, 30, 5_000));
  // Connections often break during a pause.
  if (fault === 'cut' || (!machine.isAwake && rng.chance(0.5))) network.cut(pace * rng.oneOf(100, 400, 1_200, 2_500));
}

/** Injects a fault with this probability. Called where a fault does most harm. */
export function injectFaultByChance(process: Process, context: SimulationContext, probability: number): void {
  if (context.simulation.time < context.faultyUntil && context.rng.chance(probability)) injectFault(process, context);
}
