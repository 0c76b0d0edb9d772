import { ReplicaWaiter } from '../../../lib/backends/redis/replica-waiter.js';
import { loadScript } from '../../../lib/backends/redis/scripts/calls.lua.js';
import { Claim } from '../../../lib/core/queue/claim.js';
import { type LocalClaim } from '../../../lib/core/queue/local-claim.js';
import { readClocks } from '../../../lib/utils/clock.js';
import { type Family } from '../families/family.js';
import { createLongListsFamily } from '../families/long-lists.family.js';
import { createRedisFamily, createRedisStandbyFamily } from '../families/redis.family.js';
import { type PlantedBug, replaceMethod } from './planted-bug.js';

/** Bugs in the Lua scripts, in the use of WAIT, and in the renewals of lapsed claims. */
export const redisBugs: readonly PlantedBug[] = [
  {
    name: 'Redis: sequences count from the latest one and not from the clock, so they fall after a failover',
    caughtBy: 'token order',
    byNoOther: true,
    firstSeed: 461,
    family: withBug(
      [`if previous >= nowMicros then redis.call`, `redis.call`],
      [`previous + 1 + rangeSize) end`, `previous + 1 + rangeSize)`],
      [`math.max(nowMicros, previous + 1)`, `previous + 1`],
    ),
  },
  {
    name: 'Redis: a claim that waits keeps its sequence when an older replica takes over',
    caughtBy: 'token order',
    firstSeed: 11_942,
    family: withBug([`and queuedEpoch ~= getEpoch()`, `and false`]),
  },
  {
    name: 'Redis: a claim that asks again gives up its sequence although the epoch is the same',
    caughtBy: 'liveness',
    firstSeed: 25,
    family: withBug([
      `sequence <= tonumber(queuedSequence) and queuedEpoch ~= getEpoch()`,
      `sequence <= tonumber(queuedSequence)`,
    ]),
  },
  {
    name: 'Redis: a thin lock loses its lease when another claim waits for it',
    caughtBy: 'mutual exclusion',
    family: withBug([`-(nowMs + remainingMs), '~' .. claim)`, `-(nowMs + 1), '~' .. claim)`]),
  },
  {
    name: 'Redis: a chained claim is granted without the claim before it',
    caughtBy: 'chains',
    byNoOther: true,
    family: createLongListsFamily(withBug([`':' .. id .. ' '`, `''`])),
  },
  {
    name: 'Redis: a write counts without its WAIT',
    caughtBy: 'mutual exclusion',
    family: createRedisStandbyFamily(),
    plant: () => replaceMethod(ReplicaWaiter.prototype, 'wait', () => async () => undefined),
  },
  {
    name: 'Redis: a lapsed claim is not renewed while its body runs',
    caughtBy: 'late renewals',
    byNoOther: true,
    family: createRedisStandbyFamily(),
    plant: () => runAfterLapse((claim) => claim.leaveToExpire()),
  },
  {
    name: 'Redis: a lost lock from acquire() is renewed',
    caughtBy: 'late renewals',
    family: createRedisStandbyFamily(),
    plant: () =>
      runAfterLapse((claim) => {
        if (!claim.isInUse) claim.lease.start(readClocks(claim['runtime'].clock), claim.lease.durationMs);
      }),
  },
  {
    name: 'Redis: a renewal brings back a claim that has expired',
    caughtBy: 'late renewals',
    family: withBug([`expiresAt > nowMs and getSequence`, `claim and getSequence`]),
  },
  {
    name: 'Redis: a renewal brings back a claim that was released by force',
    caughtBy: 'late renewals',
    family: createRedisStandbyFamily(
      changeScript([
        `return wasEvicted(queue, name) and { 'evicted' } or 0`,
        `return wasEvicted(queue, name)
        and redis.call('SET', queue, expectedSequence .. ' ' .. name, 'NX', 'PX', leaseMs) and 1 or 0`,
      ]),
    ),
  },
];

/** Calls `change` whenever the end of a lease leaves a claim lapsed. Returns a function that undoes this. */
function runAfterLapse(change: (claim: LocalClaim) => void): () => void {
  return replaceMethod(
    Claim.prototype,
    'onLeaseExpired',
    (original) =>
      function (this: LocalClaim) {
        original.call(this as never);
        if (this.isLapsed) change(this);
      },
  );
}

type Change = readonly [from: string, to: string];

/** Returns the Redis family with parts of the script replaced. */
function withBug(...changes: readonly Change[]): Family {
  return createRedisFamily(changeScript(...changes));
}

/** Returns the script with these parts replaced. */
export function changeScript(...changes: readonly Change[]): string {
  const { text } = loadScript({ cluster: false });
  return changes.reduce((text, [from, to]) => {
    if (!text.includes(from)) throw new Error(`calls.lua.ts no longer contains ${from}. Plant the bug elsewhere.`);
    return text.replace(from, () => to);
  }, text);
}
