import { ok } from 'node:assert/strict';
import { describe, expect, it } from '@jest/globals';
import fc from 'fast-check';
import {
  formatClaimPrefix,
  decodeNodeName,
  encodeNodeName,
  parseClaimName,
  parseQueue,
} from '../../../../lib/backends/zookeeper/node-names.js';
import { selectWatchTargets } from '../../../../lib/backends/zookeeper/watch-targets.js';
import { inferSequence } from '../../../../lib/backends/zookeeper/zookeeper-node.js';
import { countHolders } from '../../../../lib/core/contract/lock-mode.js';

const maxHolders = fc.oneof(fc.constant(1), fc.integer({ min: 1, max: 4 }), fc.constant(Infinity));
const queue = fc
  .array(maxHolders, { minLength: 1, maxLength: 8 })
  .map((all) => parseQueue(all.map((each, n) => `${formatClaimPrefix(`id${n}`, each)}${String(n).padStart(10, '0')}`)));

describe('a queue on ZooKeeper', () => {
  it('lets each waiter watch claims of which one leaves before the waiter is granted the lock, or at that moment', () => {
    fc.assert(
      fc.property(queue, fc.array(fc.nat(), { maxLength: 8 }), (all, departures) => {
        for (const [rank, { name }] of all.entries()) {
          if (rank < countHolders(all)) continue;
          const watched = selectWatchTargets(all, rank);
          // Not `expect`, which takes seconds for so many checks.
          ok(watched.length > 0);
          let left = all;
          for (const each of departures) {
            const ahead = left.findIndex((claim) => claim.name === name);
            if (ahead === 0) break;
            left = left.toSpliced(each % ahead, 1);
            const notified = watched.some((one) => !left.some((claim) => claim.name === one));
            if (notified) break;
            ok(ahead - 1 >= countHolders(left));
          }
        }
      }),
      { numRuns: 2_000, seed: 1 },
    );
  });

  it('lets an exclusive claim watch the one ahead, a reader the nearest that excludes it, and one of n holders the n ahead', () => {
    const watch = (...all: number[]): number[] => {
      const claims = parseQueue(all.map((each, n) => `${formatClaimPrefix('id', each)}${n}`));
      return selectWatchTargets(claims, all.length - 1).map((name) => parseClaimName(name)!.number);
    };
    expect(watch(1, 1, 1, 1)).toEqual([2]);
    expect(watch(Infinity, Infinity, 1)).toEqual([1]);
    expect(watch(1, Infinity, 1, Infinity, Infinity)).toEqual([2]);
    expect(watch(3, 3, 3, 3, 3)).toEqual([3, 2, 1]);
  });

  it('has the claims from after the end of its numbers behind all others, however old those are', () => {
    const names = ['x,1,0000000005', 'x,1,2147483646', 'x,1,2147483647', 'x,1,-2147483648', 'x,1,-2147483600'];
    expect(parseQueue(names.toReversed()).map(({ name }) => name)).toEqual(names);
  });

  it('does not tell the sequence of a new claim if it had another change meanwhile', () => {
    const stat = { czxid: 1, mzxid: 1, version: 0, ctime: new Date(0), mtime: new Date(0), ephemeralOwner: '0' };
    const before = { ...stat, pzxid: 10, cversion: 9, numChildren: 1 };
    const after = { ...stat, pzxid: 20, cversion: 10, numChildren: 2 };
    expect(inferSequence(before, after)).toBe(20n);
    // The claim ahead has left.
    expect(inferSequence(before, { ...after, cversion: 11, numChildren: 1 })).toBe(undefined);
    // Another claim has joined.
    expect(inferSequence(before, { ...after, cversion: 11, numChildren: 3 })).toBe(undefined);
    // Another claim has joined and left.
    expect(inferSequence(before, { ...after, cversion: 12 })).toBe(undefined);
    // The queue was deleted and created again.
    expect(inferSequence({ ...before, czxid: 0 }, after)).toBe(undefined);
    // The claim was sent with the creation of its queue, but the queue existed and had been used.
    expect(inferSequence(undefined, after)).toBe(undefined);
  });

  it('preserves keys and ids with any characters', () => {
    fc.assert(
      fc.property(fc.string({ unit: 'grapheme', minLength: 1 }), maxHolders, (text, each) => {
        const name = encodeNodeName(text);
        expect(name).toMatch(/^(?!\.{1,2}$)[^/]+$/);
        expect(decodeNodeName(name)).toBe(text);
        expect(parseClaimName(`${formatClaimPrefix(text, each)}0000000007`)).toMatchObject({
          id: text,
          maxHolders: each,
          number: 7,
        });
      }),
      { seed: 1 },
    );
  });
});
