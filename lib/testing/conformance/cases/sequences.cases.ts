import assert from 'node:assert/strict';
import type { HeldStatus } from '../../../core/lock-backend.interface.js';
import { mutexCase, singleCase } from '../conformance-case.js';

/** Claims get sequences, of which fencing tokens are made. */
export const sequencesCases = [
  mutexCase('sequences rise from each holder to the next, over all clients', async (trial) => {
    const key = await trial.mutexKey();
    const clients = await trial.connectTwo();
    const sequences = new RisingSequences();
    const queue = Array.from({ length: 6 }, (_, n) => trial.claim(clients[n % 2]!, key));
    for (const claim of queue) await claim.attempts();
    for (const claim of queue) {
      sequences.add(await claim.holds());
      await claim.withdraws();
    }
  }),

  singleCase('sequences rise over an empty queue, over all clients', async (trial) => {
    const key = trial.key();
    const clients = await trial.connectTwo();
    const sequences = new RisingSequences();
    for (let times = 0; times < 8; times += 1) {
      const claim = trial.claim(clients[times % 2]!, key);
      sequences.add(await (times % 3 === 0 ? claim.holdsWithoutWaiting() : claim.holds()));
      await claim.withdraws();
      await trial.queueIs(key);
    }
  }),

  singleCase('sequences rise over a lease that has ended', async (trial) => {
    const key = trial.key();
    const [client, other] = [await trial.connect(trial.leaseMs), await trial.connect()];
    const sequences = new RisingSequences();
    const silent = trial.claim(client, key, { leaseMs: trial.leaseMs });
    sequences.add(await silent.acquires());
    await trial.silence(client);
    const next = trial.claim(other, key);
    sequences.add(await next.acquires());
    await next.withdraws();
    sequences.add(await trial.claim(other, key).holds());
  }),

  singleCase('holders of a shared key have different sequences, in the order in which they joined', async (trial) => {
    for (const maxHolders of [3, Infinity]) {
      const key = trial.key();
      const clients = await trial.connectTwo();
      const sequences = new RisingSequences();
      for (const n of [0, 1, 2]) sequences.add(await trial.claim(clients[n % 2]!, key, { maxHolders }).holds());
    }
  }),

  mutexCase('a claim keeps its sequence while it is in the queue', async (trial) => {
    const key = await trial.mutexKey();
    const [here, there] = await trial.connectTwo();
    const holder = trial.claim(here, key);
    const { sequence } = await holder.holds();
    const unchanged = async (): Promise<void> => {
      await holder.renews();
      assert.equal((await holder.holds()).sequence, sequence, 'sequence after a repeated attempt');
      await trial.becomes(
        sequence,
        async () => (await trial.queue(key))[0]?.sequence,
        'sequence in the result of inspect',
      );
    };
    await unchanged();
    const waiter = trial.claim(there, key);
    const answered = (await waiter.waits(1)).sequence;
    const inspected = (await trial.queue(key)).find(({ id }) => id === waiter.id)?.sequence;
    await unchanged();
    await trial.claim(there, key).isRefused();
    await unchanged();
    await holder.withdraws();
    const granted = (await waiter.holds()).sequence;
    // Some backends give a sequence only with the grant.
    for (const known of [answered, inspected]) {
      if (known !== undefined) assert.equal(granted, known, 'the sequence that the claim had while it waited');
    }
    await trial.becomes(
      granted,
      async () => (await trial.queue(key))[0]?.sequence,
      'sequence in the result of inspect',
    );
  }),

  singleCase('a sequence is a bigint from 1 to 2^53 - 1', async (trial) => {
    const { sequence } = await trial.claim(await trial.connect(), trial.key()).holds();
    assert.equal(typeof sequence, 'bigint');
    assert.ok(sequence > 0n && sequence < 2n ** 53n, `sequence ${sequence} is out of range`);
  }),
];

/** Asserts that the sequences of the holders of one key rise. */
class RisingSequences {
  private last: bigint | undefined;

  add({ sequence }: HeldStatus): void {
    if (this.last !== undefined) assert.ok(sequence > this.last, `sequence ${sequence} after ${this.last}`);
    this.last = sequence;
  }
}
