import { createHash } from 'node:crypto';
import { type LossReason } from '../../lib/core/index.js';
import { type ClaimStatus } from '../../lib/entries/backend.js';
import { type Simulation } from './kernel/simulation.js';

export type Call = 'attempt' | 'renew' | 'withdraw';

export type ReservationCall = 'reserve' | 'extend' | 'release' | 'run';

/**
 * How a call on a reservation ended. `refused`: the key is taken (for `reserve`), or there is no such reservation.
 * `failed`: the outcome is unknown.
 */
export type ReservationOutcome = 'created' | 'confirmed' | 'extended' | 'released' | 'started' | 'refused' | 'failed';

/**
 * What a call for several keys has achieved. `undone`: it was refused, and removed a reservation that it had created.
 * `retried`: a run released its keys before it started. `mixed`: a run started with ordinary keys too.
 */
export const CART_RESULTS = ['reserved', 'undone', 'extended', 'released', 'started', 'retried', 'mixed'] as const;
export type CartResult = (typeof CART_RESULTS)[number];

export const KEY_EVENTS = ['queued', 'acquired', 'handed-off', 'released', 'lost', 'acquire-failed'] as const;

/** Faults of a process and of its connection to the store, which can happen on every store. */
export const COMMON_FAULTS = [
  ...(['stall', 'short sleep', 'sleep', 'wall clock set', 'crash'] as const),
  ...(['cut', 'slow', 'reply lost', 'not sent', 'never answered', 'request lost', 'executed twice'] as const),
  ...(['message lost', 'message late'] as const),
] as const;

/** The others happen on some stores. */
export type Fault =
  | (typeof COMMON_FAULTS)[number]
  | ('executed late' | 'server clock set')
  | ('failover' | 'restarted empty' | 'new epoch' | 'scripts flushed')
  | ('standby lagging' | 'standby promoted' | 'forced release')
  | ('election' | 'server down' | 'server cut off' | 'server lagging')
  | ('session expired' | 'session moved' | 'empty queue removed');

/** The facts of each kind of entry. `now` is the monotonic clock of the process. */
interface EventDetails {
  /** A process has started. `latencyMs` is the longest time of a message to the store or back. */
  readonly started: { readonly process: string; readonly backend: string; readonly latencyMs: number };
  /** A process runs again after it was blocked or suspended. */
  readonly woke: { readonly process: string; readonly now: number };
  /** A fault was injected. Without `process`, it happened to the store, and so to all processes. */
  readonly fault: { readonly fault: Fault; readonly process?: string };
  /** The run has shutdowns and no faults, and all locks have this lease. */
  readonly deploying: { readonly leaseMs: number };
  /** From here on, calls arrive and are answered. */
  readonly healed: object;
  /** From here on, no claim of a dead process is left in a queue either. */
  readonly stabilized: object;

  /** A caller requests keys. `calm`: no fault can happen to it. `hasBody`: it calls `run`, and not `acquire`. */
  readonly requested: {
    readonly caller: string;
    readonly process: string;
    readonly keys: readonly string[];
    readonly now: number;
    readonly waitMs: number;
    readonly maxHoldMs: number;
    readonly calm: boolean;
    readonly hasBody: boolean;
  };
  readonly refused: {
    readonly caller: string;
    readonly code: string;
    readonly suspect: boolean;
    readonly hasConsistentClocks: boolean;
    readonly text: string;
  };
  /** A caller was notified of its own abort, `lateMs` after it. */
  readonly aborted: { readonly caller: string; readonly lateMs: number };
  /** A caller acquired a lock. One entry for each key. `held` is what the lock reported at that moment. */
  readonly acquired: {
    readonly caller: string;
    readonly process: string;
    readonly key: string;
    readonly maxHolders: number;
    readonly token: bigint;
    readonly now: number;
    readonly waitedMs: number;
    readonly held: boolean;
    readonly lostBy: LossReason | undefined;
    readonly hasConsistentClocks: boolean;
  };
  /** A caller read `lock.held`. `wasSignaled`: whether the signal had aborted before that. */
  readonly observed: {
    readonly caller: string;
    readonly process: string;
    readonly key: string;
    readonly maxHolders: number;
    readonly now: number;
    readonly held: boolean;
    readonly wasSignaled: boolean;
    readonly hasConsistentClocks: boolean;
  };
  /** The signal of a lock has aborted, because the lock was lost. */
  readonly lossSignaled: {
    readonly caller: string;
    readonly process: string;
    readonly key: string;
    readonly now: number;
    readonly reason: LossReason;
  };
  /** A caller no longer uses its locks. */
  readonly released: { readonly caller: string; readonly lost: boolean };
  /** A `run` with `onLost: 'throw'` has resolved. */
  readonly runResolved: { readonly caller: string };
  /** The fenced resource has accepted or refused a write. */
  readonly written: { readonly caller: string; readonly key: string; readonly accepted: boolean };
  /** The lock manager has emitted an event about one key of a call for several keys. */
  readonly emitted: { readonly caller: string; readonly key: string; readonly type: (typeof KEY_EVENTS)[number] };
  /** A reentrant call has entered the lock of its call chain, and left it. */
  readonly entered: { readonly caller: string };
  readonly exited: { readonly caller: string };

  /**
   * A call on reservations begins. One entry for each reserved key. `token` is that of its handle, if it has one.
   * `ttlMs` is 0 for a release and a run. `maxLateMs` is that of the family. `timeoutMs` is the longest time of the
   * whole call, or Infinity for a run, whose limit is in its `requested` entry.
   */
  readonly reservationRequested: {
    readonly caller: string;
    readonly process: string;
    readonly call: ReservationCall;
    readonly key: string;
    readonly owner: string;
    readonly token: bigint | undefined;
    readonly ttlMs: number;
    readonly maxLateMs: number;
    readonly timeoutMs: number;
  };
  /**
   * Such a call has ended, or the body of a run has started. One entry for each reserved key. `owner` and `token` are
   * of the returned reservation.
   */
  readonly reservationAnswered: {
    readonly caller: string;
    readonly key: string;
    readonly outcome: ReservationOutcome;
    readonly owner: string | undefined;
    readonly token: bigint | undefined;
  };
  /** A call for several keys has achieved something. Only the statistics read this entry. */
  readonly cartHandled: { readonly caller: string; readonly result: CartResult };

  /** The core has created a claim that may be granted only while the previous one holds its key. */
  readonly chained: { readonly claim: string; readonly previous: string };
  /** The core has called a backend, and got an answer. */
  readonly sent: ClaimCall & { readonly leaseMs: number; readonly maxHolders: number; readonly enqueue: boolean };
  readonly responded: ClaimCall & {
    readonly sentAt: number;
    readonly sentNow: number;
    readonly status?: ClaimStatus;
    readonly wasPresent?: boolean;
  };
  readonly failed: ClaimCall;
  readonly notified: {
    readonly process: string;
    readonly claim: string;
    readonly key: string;
    readonly status?: ClaimStatus;
  };
  /** Redis has run a renewal. Its data shows whether the claim had an unexpired lease before and after that. */
  readonly renewalExecuted: { readonly claim: string; readonly wasAlive: boolean; readonly isAlive: boolean };
  /** The store has removed a claim by force. */
  readonly evicted: { readonly claim: string; readonly key: string; readonly sequence: bigint };
  /** The store has removed a waiting claim by force, which must never be granted. */
  readonly waiterEvicted: { readonly claim: string };
  /** A lock manager begins to close, and has closed its backend. */
  readonly closing: { readonly process: string };
  readonly closed: { readonly process: string };

  /** How much is left at the end: of one kind, in one process or in the store. */
  readonly leftover: { readonly where: string; readonly what: string; readonly count: number };
  /** A caller got no answer, although its process is alive. */
  readonly unsettled: { readonly caller: string };
  /** An error was thrown that must never occur. */
  readonly unexpectedError: { readonly text: string };
}

interface ClaimCall {
  readonly process: string;
  readonly claim: string;
  readonly key: string;
  readonly call: Call;
  readonly now: number;
}

export type Event = keyof EventDetails;
type Entries = {
  readonly [E in Event]: { readonly event: E; readonly at: number; readonly step: number } & EventDetails[E];
};
export type Entry<E extends Event = Event> = Entries[E];

/** All events of one run, in order, for the oracles to judge. `at` is true time in milliseconds. */
export class History {
  readonly entries: Entry[] = [];

  constructor(private readonly simulation: Simulation) {}

  /** True time in milliseconds. */
  get time(): number {
    return this.simulation.time;
  }

  record<E extends Event>(event: E, details: EventDetails[E]): void {
    const { time: at, step } = this.simulation;
    this.entries.push({ event, at, step, ...details } as unknown as Entry);
  }
}

export function filterEvents<E extends Event>(history: readonly Entry[], ...events: readonly E[]): Entry<E>[] {
  return history.filter(({ event }) => (events as readonly Event[]).includes(event)) as Entry<E>[];
}

/** Returns a hash of the history. Two runs have the same hash only if all their steps are equal. */
export function hashHistory(history: readonly Entry[]): string {
  const hash = createHash('sha256');
  for (const entry of history) hash.update(formatEntry(entry));
  return hash.digest('hex').slice(0, 16);
}

/** Returns an entry as one line of text. */
export function formatEntry(entry: Entry): string {
  return JSON.stringify(entry, (_key, value: unknown) => {
    return typeof value === 'bigint' || value === Infinity ? String(value) : value;
  });
}
