import { type Entry } from '../../simulation/history.js';
import { tokenOrder } from '../../simulation/oracles/token-order.js';
import { writeOrder } from '../../simulation/oracles/write-order.js';
import { type Write } from './fenced-counters.js';
import { type Hold } from './messages.js';
import { type FaultRun } from './fault-run.js';

/**
 * Returns a sentence for each promise that a run has broken. The order of tokens and writes is checked by the same
 * oracles as in the simulation.
 */
export function findViolations({ deployment, holds, counters, forgotten }: FaultRun): string[] {
  const all = [...holds.values()];
  const history = toHistory(all, counters.writes, forgotten);
  return [
    ...(deployment.exclusion ? findOverlaps(all) : []),
    ...tokenOrder.check(history),
    ...writeOrder.check(history),
    ...findLostUpdates(counters.writes),
  ];
}

/** P1: two callers never count on one key at the same time. */
export function findOverlaps(holds: readonly Hold[]): string[] {
  const latest = new Map<string, Hold>();
  return holds
    .filter(({ from, to }) => from < to)
    .toSorted((a, b) => a.from - b.from)
    .flatMap((hold) => {
      const before = latest.get(hold.key);
      if (before === undefined || hold.to > before.to) latest.set(hold.key, hold);
      if (before === undefined || hold.from >= before.to) return [];
      return [`${before.id} counted on ${hold.key} for ${before.to - hold.from} ms after ${hold.id} had it`];
    });
}

/** A counter has as many writes as it counts. */
function findLostUpdates(writes: readonly Write[]): string[] {
  const counts = new Map<string, number>();
  return writes.flatMap(({ key, hold, value }) => {
    const count = (counts.get(key) ?? 0) + 1;
    counts.set(key, count);
    return value === count ? [] : [`write ${count} of ${key}, by ${hold}, made the counter ${value}`];
  });
}

/** Returns the entries that the oracles of the simulation need, with the facts that they read. */
function toHistory(holds: readonly Hold[], writes: readonly Write[], forgotten: readonly number[]): readonly Entry[] {
  const entries = [
    ...holds.flatMap(({ id: caller, key, token, requestedAt, from, to }) => [
      { event: 'requested', at: requestedAt, caller },
      { event: 'acquired', at: from, caller, key, token: BigInt(token), maxHolders: 1, held: from < to },
    ]),
    ...writes.map(({ at, hold: caller, key }) => ({ event: 'written', at, caller, key, accepted: true })),
    ...forgotten.map((at) => ({ event: 'fault', at, fault: 'failover' })),
  ];
  return entries.toSorted((a, b) => a.at - b.at) as unknown as readonly Entry[];
}
