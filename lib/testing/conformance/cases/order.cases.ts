import { countHolders } from '../../../core/lock-mode.js';
import type { CheckedClaim } from '../checked-claim.js';
import { mutexCase, singleCase } from '../conformance-case.js';
import { seededChance } from '../fault-plan.js';
import type { Trial } from '../test-context.js';

/** The sharing rule decides which claims of a queue hold the key. */
export const orderCases = [
  mutexCase('claims are granted in the order in which they joined, however often the others attempt', async (trial) => {
    const key = await trial.mutexKey();
    const queue = await queueOf(trial, key, 6);
    while (queue.length > 0) {
      for (const [ahead, waiter] of [...queue.entries()].toReversed()) if (ahead > 0) await waiter.waits(ahead);
      await queue[0]!.holds();
      await queue.shift()!.withdraws();
    }
  }),

  mutexCase('the claims behind a withdrawn claim move up in order', async (trial) => {
    const key = await trial.mutexKey();
    const queue = await queueOf(trial, key, 6);
    for (const rank of [2, 4, 1]) {
      const [claim] = queue.splice(rank, 1);
      await claim!.withdraws();
      await trial.queueIs(key, ...queue);
      for (const [ahead, claim] of queue.entries()) await (ahead === 0 ? claim.holds() : claim.waits(ahead));
    }
  }),

  singleCase('readers share the key, and a writer waits for all of them', async (trial) => {
    const key = trial.key();
    const [here, there] = await trial.connectTwo();
    const readers = [reader(here), reader(there), reader(there)];
    function reader(client: typeof here): CheckedClaim {
      return trial.claim(client, key, { maxHolders: Infinity });
    }
    const writer = trial.claim(here, key, { maxHolders: 1 });
    for (const each of readers) await each.holds();
    await writer.waits(3);
    for (const ahead of [2, 1]) {
      await readers.pop()!.withdraws();
      await writer.waits(ahead);
    }
    await readers.pop()!.withdraws();
    await writer.holds();
  }),

  singleCase('readers that join after a waiting writer wait behind it', async (trial) => {
    const key = trial.key();
    const [here, there] = await trial.connectTwo();
    const early = trial.claim(here, key, { maxHolders: Infinity });
    const writer = trial.claim(there, key, { maxHolders: 1 });
    const late = trial.claim(here, key, { maxHolders: Infinity });
    await early.holds();
    await writer.waits(1);
    await late.waits(2);
    await trial.claim(there, key, { maxHolders: Infinity }).isRefused();
    await early.withdraws();
    await late.waits(1);
    await writer.holds();
    await writer.withdraws();
    await late.holds();
  }),

  singleCase('readers that wait for the same writer are granted together', async (trial) => {
    const key = trial.key();
    const [here, there] = await trial.connectTwo();
    const writer = trial.claim(here, key, { maxHolders: 1 });
    const readers = [here, there, there].map((client) => trial.claim(client, key, { maxHolders: Infinity }));
    await writer.holds();
    for (const [rank, reader] of readers.entries()) await reader.waits(rank + 1);
    await writer.withdraws();
    for (const reader of readers) await reader.holds();
  }),

  singleCase('readers behind a waiting writer are granted when it withdraws', async (trial) => {
    const key = trial.key();
    const [here, there] = await trial.connectTwo();
    const early = trial.claim(here, key, { maxHolders: Infinity });
    const writer = trial.claim(there, key, { maxHolders: 1 });
    const late = trial.claim(here, key, { maxHolders: Infinity });
    await early.holds();
    await writer.waits(1);
    await late.waits(2);
    await writer.withdraws();
    await late.holds();
    await early.holds();
  }),

  singleCase('a limit of n grants n claims, and one more after a withdrawal', async (trial) => {
    const key = trial.key();
    const [here, there] = await trial.connectTwo();
    const claims = Array.from({ length: 6 }, (_, n) => trial.claim(n % 2 === 0 ? here : there, key, { maxHolders: 3 }));
    for (const [rank, claim] of claims.entries()) await (rank < 3 ? claim.holds() : claim.waits(rank));
    await trial.queueHas(key, { holders: 3, waiters: 3 });
    await claims[1]!.withdraws();
    await claims[3]!.holds();
    await claims[4]!.waits(3);
    await trial.queueHas(key, { holders: 3, waiters: 2 });
  }),

  singleCase('a limit can be as large as 2^31 - 1', async (trial) => {
    const key = trial.key();
    const [here, there] = await trial.connectTwo();
    for (const client of [here, there, here]) await trial.claim(client, key, { maxHolders: 2 ** 31 - 1 }).holds();
    await trial.claim(there, key, { maxHolders: 3 }).isRefused();
    await trial.claim(there, key, { maxHolders: 4 }).holds();
  }),

  singleCase('the smallest limit applies if the limits of claims differ', async (trial) => {
    const key = trial.key();
    const [here, there] = await trial.connectTwo();
    const wide = trial.claim(here, key, { maxHolders: 5 });
    const narrow = trial.claim(there, key, { maxHolders: 2 });
    const wideAgain = trial.claim(here, key, { maxHolders: 5 });
    await wide.holds();
    await narrow.holds();
    await wideAgain.waits(2);
    await wide.withdraws();
    await wideAgain.holds();
    await trial.claim(here, key, { maxHolders: Infinity }).isRefused();
  }),

  singleCase('random attempts and withdrawals grant exactly the claims that the sharing rule allows', async (trial) => {
    const chance = seededChance(20);
    const pick = <T>(from: readonly T[]): T => from[Math.floor(chance() * from.length)]!;
    const key = trial.key();
    const clients = await trial.connectTwo();
    const queue: CheckedClaim[] = [];
    for (let step = 0; step < 40; step += 1) {
      const claim = trial.claim(pick(clients), key, { maxHolders: pick([1, 2, 3, Infinity, Infinity]) });
      const isGranted = countHolders([...queue, claim]) > queue.length;
      if (queue.length < 7 && chance() < 0.55) {
        await claim.attempts();
        queue.push(claim);
      } else if (chance() < 0.3) {
        if (!isGranted) await claim.isRefused();
        else queue.push((await claim.holdsWithoutWaiting(), claim));
      } else if (queue.length > 0) await queue.splice(queue.indexOf(pick(queue)), 1)[0]!.withdraws();
      const holders = countHolders(queue);
      for (const [rank, each] of queue.entries()) {
        if (rank >= holders) await each.waits(rank);
        else await each.holds();
      }
      await trial.queueHas(key, { holders, waiters: queue.length - holders });
    }
    await trial.queueIs(key, ...queue);
  }),
];

/** Creates a queue of claims, which belong to two clients in turn. Only the first claim is granted. */
async function queueOf(trial: Trial, key: string, length: number): Promise<CheckedClaim[]> {
  const clients = await trial.connectTwo();
  const queue: CheckedClaim[] = [];
  for (let ahead = 0; ahead < length; ahead += 1) {
    const claim = trial.claim(clients[ahead % 2]!, key);
    if (ahead === 0) await claim.holds();
    else await claim.waits(ahead);
    queue.push(claim);
  }
  return queue;
}
