import { type Entry } from '../../simulation/history.js';
import { tokenOrder } from '../../simulation/oracles/token-order.js';
import { writeOrder } from '../../simulation/oracles/write-order.js';
import { type Write } from './counters.js';
import { type Hold } from './messages.js';
import { type Run } from './run.js';

/**
 * Returns a sentence for each promise that a run has broken. The order of tokens and writes is checked by the same
 * oracles as in the simulation.
 */
export function violationsOf({ site, holds, counters, forgotten }: Run): string[] {
  const all = [...holds.values()];
  const history = historyOf(all, counters.writes, forgotten);
  return [
    ...(site.exclusion ? overlaps(all) : []),
    ...tokenOrder.judge(history),
    ...writeOrder.judge(history),
    ...lostUpdates(counters.writes),
  ];
}

/** P1: two callers never count on one key at the same time. */
export function overlaps(holds: readonly Hold[]): string[] {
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
function lostUpdates(writes: readonly Write[]): string[] {
  const counts = new Map<string, number>();
  return writes.flatMap(({ key, hold, value }) => {
    const count = (counts.get(key) ?? 0) + 1;
    counts.set(key, count);
    return value === count ? [] : [`write ${count} of ${key}, by ${hold}, made the counter ${value}`];
  });
}

/** Returns the entries that the oracles of the simulation need, with the facts that they read. */
function historyOf(holds: readonly Hold[], writes: readonly Write[], forgotten: readonly number[]): readonly Entry[] {
  const entries = [
    ...holds.flatMap(({ id: caller, key, token, askedAt, from, to }) => [
      { event: 'asked', at: askedAt, caller },
      { event: 'given', at: from, caller, key, token: BigInt(token), maxHolders: 1, held: from < to },
    ]),
    ...writes.map(({ at, hold: caller, key }) => ({ event: 'written', at, caller, key, accepted: true })),
    ...forgotten.map((at) => ({ event: 'fault', at, fault: 'failover' })),
  ];
  return entries.toSorted((a, b) => a.at - b.at) as unknown as readonly Entry[];
}
