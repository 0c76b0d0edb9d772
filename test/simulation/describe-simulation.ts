import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { type Family } from './families/family.js';
import { CART_RESULTS, hashHistory } from './history.js';
import { findViolations } from './oracles/index.js';
import { disableStackTraces } from './disable-stack-traces.js';
import { simulate } from './simulate.js';
import { RunStatistics } from './run-statistics.js';

/** The gate always runs the seeds 1 to this number, so a failure comes from a change. */
const LAST_SEED = 200;
/** Only about one seed in forty has a cart that is retried. */
const LAST_SEED_WITH_RESERVATIONS = 250;
/** Seeds per test. Jest reports an unhandled rejection with the name of its test, and not with the seed. */
const SEEDS_PER_TEST = 100;
/**
 * Seeds for which the simulation once reported a correct run as wrong. Each comment names the rule that it lacked. A
 * bug of the package gets a direct spec instead, because any change of the timing can send a seed another way.
 */
const FALSE_ALARM_SEEDS: Readonly<Record<string, readonly number[]>> = {
  redis: [
    // If a process loses all its notifications, each of its hand-offs takes a lease.
    101_309_500,
    // A lapsed claim may be renewed in the step in which its body ends.
    125_002_180,
  ],
  'redis-long-lists': [
    // The first response to the head of a chain may be that to its second attempt.
    8_203_049,
  ],
  'redis-standby': [
    // A call is refused after a forced release.
    430, 9_636,
    // `maxHoldMs` counts from the grant, and not from the start of the body.
    926_000_638,
  ],
};

/** Defines tests that simulate enough seeds of a family for every fault to occur. */
export function describeSimulation(family: Family): void {
  describe(`simulation of ${family.name}`, () => {
    const total = new RunStatistics();
    testSeeds(family, 1, family.reservations === undefined ? LAST_SEED : LAST_SEED_WITH_RESERVATIONS, total);

    testFalseAlarms(family);

    it('repeats every step of a run with the same seed', async () => {
      const hashes = new Set<string>();
      for (let seed = 1; seed <= 5; seed += 1) {
        const hash = hashHistory(await simulate(seed, family));
        expect(hashHistory(await simulate(seed, family))).toBe(hash);
        hashes.add(hash);
      }
      expect(hashes.size).toBe(5);
    });

    it('grants many locks, and injects every fault', () => {
      console.log(`${family.name}: ${total.summary()}`);
      expect(total.granted).toBeGreaterThan(total.seeds);
      expect(total.waitedFor).toBeGreaterThan(total.seeds / 2);
      for (const kind of ['refused', 'lost', 'writes', 'writesRefused'] as const) {
        expect({ kind, isFrequent: total[kind] > total.seeds / 100 }).toEqual({ kind, isFrequent: true });
      }
      const missing = family.faults.filter((fault) => !total.faults.has(fault));
      expect(missing).toEqual([]);
    });

    if (family.reservations === undefined) return;
    it.each(['created', 'confirmed', 'extended', 'released', 'started', 'refused', 'failed'] as const)(
      'ends many calls on reservations as "%s"',
      (outcome) => expect(total.reservationOutcomes.get(outcome)).toBeGreaterThan(total.seeds / 4),
    );
    it.each(CART_RESULTS)('has several carts with the result "%s"', (result) => {
      expect(total.cartResults.get(result)).toBeGreaterThan(total.seeds / 100);
    });
  });
}

/** Defines tests that simulate the seeds from `first` to `last`, and add their runs to `total`. */
export function testSeeds(family: Family, first: number, last: number, total = new RunStatistics()): void {
  let restoreStacks: () => void;
  beforeAll(() => void (restoreStacks = disableStackTraces()));
  afterAll(() => restoreStacks());

  it.each(splitSeedRange(first, last))('keeps every promise for seeds $first to $last', async (part) => {
    for (let seed = part.first; seed <= part.last; seed += 1) await expectNoViolations(seed, family, total);
  });
}

export function testFalseAlarms(family: Family): void {
  for (const seed of FALSE_ALARM_SEEDS[family.name] ?? [])
    it(`raises no false alarm for seed ${seed}`, () => expectNoViolations(seed, family, new RunStatistics()));
}

async function expectNoViolations(seed: number, family: Family, total: RunStatistics): Promise<void> {
  const history = await simulate(seed, family);
  total.add(history);
  const [violation, ...more] = findViolations(history);
  if (violation === undefined) return;
  const { oracle, text } = violation;
  const reproduce = `Reproduce with: npm run simulate -- --backend ${family.name} --seed ${seed}`;
  throw new Error(`seed ${seed}, ${oracle}: ${text} (and ${more.length} more)\n${reproduce}`);
}

function splitSeedRange(from: number, to: number): { first: number; last: number }[] {
  return Array.from({ length: Math.ceil((to - from + 1) / SEEDS_PER_TEST) }, (_, part) => {
    const first = from + part * SEEDS_PER_TEST;
    return { first, last: Math.min(first + SEEDS_PER_TEST - 1, to) };
  });
}
