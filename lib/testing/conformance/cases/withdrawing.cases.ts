import { defineMutexCase } from '../conformance-case.js';

/** Tests that `withdraw` removes a claim from the queue, and that it does not affect other claims. */
export const withdrawingCases = [
  defineMutexCase('a withdrawal returns true the first time, and false when it is repeated', async (context) => {
    const key = await context.createMutexKey();
    const [clientA, clientB] = await context.connectTwo();
    const holder = context.createClaim(clientA, key);
    const waiter = context.createClaim(clientB, key);
    await holder.attemptAndExpectHeld();
    await waiter.attemptAndExpectWaiting(1);
    await waiter.withdrawAndExpectRemoved();
    await waiter.withdrawAndExpectAbsent();
    await context.waitForQueue(key, holder);
    await holder.withdrawAndExpectRemoved();
    await holder.withdrawAndExpectAbsent();
    await context.waitForQueue(key);
  }),

  defineMutexCase('the withdrawal of a claim that never joined removes no other claim', async (context) => {
    const key = await context.createMutexKey();
    const [clientA, clientB] = await context.connectTwo();
    const holder = context.createClaim(clientA, key);
    const waiter = context.createClaim(clientB, key);
    await context.createClaim(clientA, key).withdrawAndExpectAbsent();
    await holder.attemptAndExpectHeld();
    await waiter.attemptAndExpectWaiting(1);
    for (const client of [clientA, clientB]) await context.createClaim(client, key).withdrawAndExpectAbsent();
    await context.waitForQueue(key, holder, waiter);
    await holder.renewAndExpectHeld();
    await waiter.attemptAndExpectWaiting(1);
  }),

  defineMutexCase(
    'a withdrawal that is sent before its attempt is answered leaves nothing in the queue',
    async (context) => {
      const key = await context.createMutexKey();
      const [clientA, clientB] = await context.connectTwo();
      for (let round = 0; round < 5; round += 1) await context.createClaim(clientA, key).withdrawDuringAttempt();
      await context.waitForQueue(key);
      const holder = context.createClaim(clientB, key);
      await holder.attemptAndExpectHeld();
      for (let round = 0; round < 5; round += 1) await context.createClaim(clientA, key).withdrawDuringAttempt();
      await context.waitForQueue(key, holder);
      await holder.renewAndExpectHeld();
    },
  ),
];
