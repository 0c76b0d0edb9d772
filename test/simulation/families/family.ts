import { type LockBackend } from '../../../lib/entries/backend.js';
import { type Random } from '../../../lib/utils/clock.js';
import { type Fault } from '../history.js';
import { type Machine } from '../kernel/machine.js';
import { type SimulationContext } from '../world/simulation-context.js';
import { type Network } from '../world/network.js';

/** A kind of backend on a simulated store. */
export interface Family {
  readonly name: string;
  /** Faults that can happen to its processes, their connections and the store. */
  readonly faults: readonly Fault[];
  /** Largest deviation of a process clock, as a fraction, for which the backend promises mutual exclusion. */
  readonly drift: number;
  /** Longest time of a message in one direction, in milliseconds. Each process gets one of these. */
  readonly latenciesMs: readonly number[];
  /** Factor by which a slow call takes longer. */
  readonly slowdownFactor: number;
  /** Lease durations in milliseconds, each longer than a request takes. */
  readonly leasesMs: readonly number[];
  /** Factor for all other durations. 1 fits leases of some hundred milliseconds. */
  readonly pace: number;
  /** How long the slowest callers work, in milliseconds at a `pace` of 1. Default: 1,000. */
  readonly maxWorkMs?: number;
  /**
   * If set, some callers use reservations. `maxLateMs` is how long a reservation may outlast its `ttlMs`. Without this
   * setting, a run draws no random number for reservations.
   */
  readonly reservations?: { readonly maxLateMs: number };
  /** Whether the processes are shut down and replaced again and again, and no fault happens. */
  readonly hasDeployments?: boolean;
  /** Whether more callers arrive than the keys can serve, and many of them want several keys. */
  readonly hasBusyKeys?: boolean;
  /** Whether some callers ask for up to 40 keys, which is more than one chain. */
  readonly hasLongLists?: boolean;
  open(context: SimulationContext): Store;
}

/** The store of one run. */
export interface Store {
  /** Returns the backend of one process, which reaches this store over the network of the process. */
  connect(client: Client): LockBackend;
  /** Injects one of the faults that can happen to this store. */
  injectFault?(): void;
  /** Returns how many entries are left in the store. */
  countLeftovers(): number;
}

export interface Client {
  readonly process: string;
  readonly machine: Machine;
  readonly network: Network;
  readonly random: Random;
}
