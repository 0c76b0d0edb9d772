import assert from 'node:assert/strict';
import { describe, it } from '@jest/globals';
import fc from 'fast-check';
import { countHolders } from '../../../../lib/core/contract/lock-mode.js';

interface Claim {
  readonly id: number;
  readonly maxHolders: number;
}

const maxHolders = fc.oneof(fc.constant(1), fc.integer({ min: 2, max: 6 }), fc.constant(Infinity));
const step = fc.oneof(
  { weight: 3, arbitrary: fc.record({ join: maxHolders }) },
  { weight: 2, arbitrary: fc.record({ withdraw: fc.nat(30) }) },
);

describe('the sharing rule', () => {
  it('grants the longest prefix of the queue that exceeds no maxHolders, in 5,000 random histories', () => {
    fc.assert(
      fc.property(fc.array(step, { maxLength: 25 }), (history) => {
        let queue: Claim[] = [];
        let holders = new Set<number>();
        let joined = 0;
        for (const event of history) {
          if ('join' in event) queue = [...queue, { id: (joined += 1), maxHolders: event.join }];
          else queue = queue.filter((_, rank) => rank !== event.withdraw % Math.max(1, queue.length));

          const held = countHolders(queue);
          const now = queue.slice(0, held);
          const next = queue[held];
          const least = Math.min(...now.map((each) => each.maxHolders));
          assert(least >= held, 'more claims hold the key than one of them allows');
          const mixes = held > 0 && next !== undefined && (next.maxHolders === Infinity) !== (least === Infinity);
          assert(
            now.every((each) => (each.maxHolders === Infinity) === (least === Infinity)),
            'a shared claim holds the key beside one that is not shared',
          );
          assert(
            next === undefined || mixes || Math.min(least, next.maxHolders) < held + 1,
            'the next claim waits without a reason',
          );
          const present = new Set(queue.map(({ id }) => id));
          const nowHolding = new Set(now.map(({ id }) => id));
          assert(
            [...holders].every((id) => !present.has(id) || nowHolding.has(id)),
            'a holder has to wait again',
          );
          const lastHolder = Math.max(0, ...nowHolding);
          assert(
            queue.slice(held).every(({ id }) => id > lastHolder),
            'a claim was granted before an earlier one',
          );
          holders = nowHolding;
        }
      }),
      { numRuns: 5_000, seed: 1 },
    );
  });
});
