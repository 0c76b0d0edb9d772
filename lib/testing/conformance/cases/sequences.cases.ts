import assert from 'node:assert/strict';
import type { HeldStatus } from '../../../core/contract/lock-backend.interface.js';
import { defineMutexCase, defineSingleCase } from '../conformance-case.js';

/** Tests the sequences that a backend assigns to claims. Fencing tokens are derived from these sequences. */
export const sequencesCases = [
  defineMutexCase('sequences rise from each holder to the next, over all clients', async (context) => {
    const key = await context.createMutexKey();
    const clients = await context.connectTwo();
    const checker = new SequenceChecker();
    const queue = Array.from({ length: 6 }, (_, n) => context.createClaim(clients[n % 2]!, key));
    for (const claim of queue) await claim.attempt();
    for (const claim of queue) {
      checker.add(await claim.attemptAndExpectHeld());
      await claim.withdrawAndExpectRemoved();
    }
  }),

  defineSingleCase('sequences rise over an empty queue, over all clients', async (context) => {
    const key = context.createKey();
    const clients = await context.connectTwo();
    const checker = new SequenceChecker();
    for (let round = 0; round < 8; round += 1) {
      const claim = context.createClaim(clients[round % 2]!, key);
      checker.add(await (round % 3 === 0 ? claim.tryAndExpectHeld() : claim.attemptAndExpectHeld()));
      await claim.withdrawAndExpectRemoved();
      await context.waitForQueue(key);
    }
  }),

  defineSingleCase(
    'holders of a shared key have different sequences, in the order in which they joined',
    async (context) => {
      for (const maxHolders of [3, Infinity]) {
        const key = context.createKey();
        const clients = await context.connectTwo();
        const checker = new SequenceChecker();
        for (const n of [0, 1, 2])
          checker.add(await context.createClaim(clients[n % 2]!, key, { maxHolders }).attemptAndExpectHeld());
      }
    },
  ),

  defineMutexCase('a claim keeps its sequence while it is in the queue', async (context) => {
    const key = await context.createMutexKey();
    const [clientA, clientB] = await context.connectTwo();
    const holder = context.createClaim(clientA, key);
    const { sequence } = await holder.attemptAndExpectHeld();
    const assertSequenceUnchanged = async (): Promise<void> => {
      await holder.renewAndExpectHeld();
      assert.equal((await holder.attemptAndExpectHeld()).sequence, sequence, 'sequence after a repeated attempt');
      await context.waitForValue(
        sequence,
        async () => (await context.readQueue(key))[0]?.sequence,
        'sequence in the result of inspect',
      );
    };
    await assertSequenceUnchanged();
    const waiter = context.createClaim(clientB, key);
    const attemptSequence = (await waiter.attemptAndExpectWaiting(1)).sequence;
    const inspectedSequence = (await context.readQueue(key)).find(({ id }) => id === waiter.id)?.sequence;
    await assertSequenceUnchanged();
    await context.createClaim(clientB, key).tryAndExpectRefused();
    await assertSequenceUnchanged();
    await holder.withdrawAndExpectRemoved();
    const grantedSequence = (await waiter.attemptAndExpectHeld()).sequence;
    // Some backends assign the sequence only when they grant the claim, so a waiter might not have a sequence yet.
    for (const waitingSequence of [attemptSequence, inspectedSequence]) {
      if (waitingSequence !== undefined)
        assert.equal(grantedSequence, waitingSequence, 'the sequence that the claim had while it waited');
    }
    await context.waitForValue(
      grantedSequence,
      async () => (await context.readQueue(key))[0]?.sequence,
      'sequence in the result of inspect',
    );
  }),

  defineSingleCase('a sequence is a bigint from 1 to 2^53 - 1', async (context) => {
    const { sequence } = await context.createClaim(await context.connect(), context.createKey()).attemptAndExpectHeld();
    assert.equal(typeof sequence, 'bigint');
    assert.ok(sequence > 0n && sequence < 2n ** 53n, `sequence ${sequence} is out of range`);
  }),
];

/** Asserts that each holder of a key has a larger sequence than the previous holder. */
class SequenceChecker {
  private lastSequence: bigint | undefined;

  add({ sequence }: HeldStatus): void {
    if (this.lastSequence !== undefined)
      assert.ok(sequence > this.lastSequence, `sequence ${sequence} after ${this.lastSequence}`);
    this.lastSequence = sequence;
  }
}
