import { countHolders } from '../../../core/contract/lock-mode.js';
import type { CheckedClaim } from '../checked-claim.js';
import { defineMutexCase, defineSingleCase } from '../conformance-case.js';
import { createRandomGenerator } from '../create-random-generator.js';
import type { TestContext } from '../test-context.js';

/** Tests the order in which claims are granted, and how many claims may hold a key together (see `countHolders`). */
export const orderCases = [
  defineMutexCase(
    'claims are granted in the order in which they joined, however often the others attempt',
    async (context) => {
      const key = await context.createMutexKey();
      const queue = await createQueue(context, key, 6);
      while (queue.length > 0) {
        for (const [ahead, waiter] of [...queue.entries()].toReversed())
          if (ahead > 0) await waiter.attemptAndExpectWaiting(ahead);
        await queue[0]!.attemptAndExpectHeld();
        await queue.shift()!.withdrawAndExpectRemoved();
      }
    },
  ),

  defineSingleCase('readers share the key, and a writer waits for all of them', async (context) => {
    const key = context.createKey();
    const [clientA, clientB] = await context.connectTwo();
    const readers = [createReader(clientA), createReader(clientB), createReader(clientB)];
    function createReader(client: typeof clientA): CheckedClaim {
      return context.createClaim(client, key, { maxHolders: Infinity });
    }
    const writer = context.createClaim(clientA, key, { maxHolders: 1 });
    for (const reader of readers) await reader.attemptAndExpectHeld();
    await writer.attemptAndExpectWaiting(3);
    for (const ahead of [2, 1]) {
      await readers.pop()!.withdrawAndExpectRemoved();
      await writer.attemptAndExpectWaiting(ahead);
    }
    await readers.pop()!.withdrawAndExpectRemoved();
    await writer.attemptAndExpectHeld();
  }),

  defineSingleCase('a limit of n grants n claims, and one more after a withdrawal', async (context) => {
    const key = context.createKey();
    const [clientA, clientB] = await context.connectTwo();
    const claims = Array.from({ length: 6 }, (_, n) =>
      context.createClaim(n % 2 === 0 ? clientA : clientB, key, { maxHolders: 3 }),
    );
    for (const [position, claim] of claims.entries())
      await (position < 3 ? claim.attemptAndExpectHeld() : claim.attemptAndExpectWaiting(position));
    await context.waitForQueueCounts(key, { holders: 3, waiters: 3 });
    await claims[1]!.withdrawAndExpectRemoved();
    await claims[3]!.attemptAndExpectHeld();
    await claims[4]!.attemptAndExpectWaiting(3);
    await context.waitForQueueCounts(key, { holders: 3, waiters: 2 });
  }),

  defineSingleCase('a limit can be as large as 2^31 - 1', async (context) => {
    const key = context.createKey();
    const [clientA, clientB] = await context.connectTwo();
    for (const client of [clientA, clientB, clientA])
      await context.createClaim(client, key, { maxHolders: 2 ** 31 - 1 }).attemptAndExpectHeld();
    await context.createClaim(clientB, key, { maxHolders: 3 }).tryAndExpectRefused();
    await context.createClaim(clientB, key, { maxHolders: 4 }).attemptAndExpectHeld();
  }),

  defineSingleCase(
    'random attempts and withdrawals grant exactly the claims that the sharing rule allows',
    async (context) => {
      // With this seed, readers wait behind a waiting writer, are granted together, and are granted when that writer
      // withdraws. The smallest of several limits also blocks a claim.
      const random = createRandomGenerator(3711);
      const pick = <T>(items: readonly T[]): T => items[Math.floor(random() * items.length)]!;
      const key = context.createKey();
      const clients = await context.connectTwo();
      const queue: CheckedClaim[] = [];
      for (let step = 0; step < 60; step += 1) {
        const claim = context.createClaim(pick(clients), key, { maxHolders: pick([1, 2, 3, Infinity, Infinity]) });
        const shouldBeGranted = countHolders([...queue, claim]) > queue.length;
        if (queue.length < 7 && random() < 0.55) {
          await claim.attempt();
          queue.push(claim);
        } else if (random() < 0.3) {
          if (!shouldBeGranted) await claim.tryAndExpectRefused();
          else queue.push((await claim.tryAndExpectHeld(), claim));
        } else if (queue.length > 0) await queue.splice(queue.indexOf(pick(queue)), 1)[0]!.withdrawAndExpectRemoved();
        const holders = countHolders(queue);
        for (const [position, queuedClaim] of queue.entries()) {
          if (position >= holders) await queuedClaim.attemptAndExpectWaiting(position);
          else await queuedClaim.attemptAndExpectHeld();
        }
        await context.waitForQueueCounts(key, { holders, waiters: queue.length - holders });
      }
      await context.waitForQueue(key, ...queue);
    },
  ),
];

/** Enqueues `length` claims that alternate between two clients. Only the first claim is granted. */
async function createQueue(context: TestContext, key: string, length: number): Promise<CheckedClaim[]> {
  const clients = await context.connectTwo();
  const queue: CheckedClaim[] = [];
  for (let ahead = 0; ahead < length; ahead += 1) {
    const claim = context.createClaim(clients[ahead % 2]!, key);
    if (ahead === 0) await claim.attemptAndExpectHeld();
    else await claim.attemptAndExpectWaiting(ahead);
    queue.push(claim);
  }
  return queue;
}
