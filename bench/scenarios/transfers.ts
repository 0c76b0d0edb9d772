import { setTimeout as sleep } from 'node:timers/promises';
import { listContenders, type Replica } from '../contenders/list-contenders.js';
import { POLL_MS } from '../contenders/contender.js';
import { formatEstimate, type Scenario } from '../page.js';
import { reportProgress } from '../report-progress.js';
import { estimate, runRounds } from '../rounds.js';
import { readPackageVersions } from '../versions.js';

const CUSTOMERS = 200;
const INTERVAL_MS = 20;
/** It sorts after the keys of the customers, so a transfer has the other key when it begins to wait for this one. */
const SHOP = 'shop';

export const transfers: Scenario = {
  name: 'transfers',
  title: 'Transfers beside a long payout',
  onRedis: true,
  async measure(url, settings) {
    const names = Object.keys(listContenders) as (keyof typeof listContenders)[];
    const payoutMs = settings.measurementMs * 20;
    const samples = await runRounds(names, settings, async (name) => {
      reportProgress(`  ${name}`);
      const replicas = await Promise.all([listContenders[name](url), listContenders[name](url)]);
      const waitsMs = await measureWaits(replicas, payoutMs);
      await Promise.all(replicas.map((replica) => replica.close()));
      const slowPercent = (100 * waitsMs.filter((ms) => ms > 1_000).length) / waitsMs.length;
      return { slowPercent, medianMs: estimate(waitsMs).value, longestMs: Math.max(...waitsMs) };
    });
    return {
      text:
        `Each transfer locks two wallets, on one of two replicas. One arrives every ${INTERVAL_MS} ms, from one of ` +
        `${CUSTOMERS} customers, and every fifth goes to the shop. A payout holds the shop's wallet for ` +
        `${payoutMs / 1_000} s. The figures are those of the transfers between customers. redlock takes both keys or ` +
        `none, and asks every ${POLL_MS} ms. Rounds: ${settings.rounds}.`,
      chart: {
        title: 'Longest wait of a transfer between customers, ms',
        bars: Object.fromEntries(names.map((name) => [name, estimate(samples(name, 'longestMs')).value])),
      },
      rows: names.map((name) => ({
        '': name,
        'waited over 1 s, %': formatEstimate(estimate(samples(name, 'slowPercent'))),
        'median wait, ms': formatEstimate(estimate(samples(name, 'medianMs'))),
        'longest wait, ms': formatEstimate(estimate(samples(name, 'longestMs'))),
      })),
      versions: readPackageVersions(['ioredis', 'redlock']),
    };
  },
};

/** Returns how long each transfer between customers has waited during a payout. All runs have the same transfers. */
async function measureWaits([first, second]: readonly [Replica, Replica], payoutMs: number): Promise<number[]> {
  let seed = 1;
  const pick = (count: number): number => (seed = (seed * 16_807) % (2 ** 31 - 1)) % count;
  const waitsMs: number[] = [];
  const calls = [first.run([`bench:${SHOP}`], () => sleep(payoutMs))];
  const startedAt = performance.now();
  for (let index = 1; index * INTERVAL_MS < payoutMs; index += 1) {
    await sleep(startedAt + index * INTERVAL_MS - performance.now());
    const from = pick(CUSTOMERS);
    const to = index % 5 === 0 ? SHOP : (from + 1 + pick(CUSTOMERS - 1)) % CUSTOMERS;
    const calledAt = performance.now();
    const transfer = (): Promise<void> => {
      if (to !== SHOP) waitsMs.push(performance.now() - calledAt);
      return sleep(2);
    };
    calls.push((index % 2 === 0 ? first : second).run([`bench:${from}`, `bench:${to}`], transfer));
  }
  await Promise.all(calls);
  return waitsMs;
}
