import assert from 'node:assert/strict';
import { systemClock } from '../../../utils/clock.js';
import { DAY_MS } from '../../../utils/time-units.js';
import type { CheckedReservation } from '../checked-reservation.js';
import { addTag, defineSingleCase, defineTimingSensitiveSingleCase } from '../conformance-case.js';
import type { TestContext } from '../test-context.js';

const MAX_TTL_MS = 400 * DAY_MS;

/** Pairs of different owners that some stores treat as special, or confuse with each other. */
const edgeCaseOwners = [
  ['a', 'A'],
  ['a b ', 'a b'],
  ['\0', '\0\0'],
  ['1:2:!3.4\r\n', '1:2:!3.4\n'],
  ['"\\\'%', '__proto__'],
  ['\u00e9', 'e\u0301'],
  ['🔒'.repeat(64), `${'🔒'.repeat(63)}🔓`],
] as const;

/**
 * Tests `LockBackend.updateReservation`. A backend without this method must skip the cases that match `/reservation/`.
 */
export const reservationsCases = [
  defineSingleCase('of 20 concurrent reservations of a key, one succeeds, and all learn which', async (context) => {
    const key = context.createReservableKey();
    const [clientA, clientB] = await context.connectTwo();
    const rivals = Array.from({ length: 20 }, (_, n) => context.createReservation(n % 2 ? clientA : clientB, key));
    const responses = await Promise.all(rivals.map((rival) => rival.reserve()));
    const winners = rivals.filter((_, n) => responses[n]?.isApplied);
    assert.equal(winners.length, 1, 'the number of successful reservations');
    for (const { entry } of responses) assert.equal(entry?.reservation?.owner, winners[0]?.request.owner);
    await context.waitForQueue(key, ...winners);
  }),

  defineSingleCase('the same owner gets the same reservation again, with the same expiry', async (context) => {
    const key = context.createReservableKey();
    const [client, other] = await context.connectTwo();
    const reservation = context.createReservation(client, key, { owner: 'ann' });
    const first = await reservation.reserveAndExpectCreated();
    await context.createClaim(other, key).attemptAndExpectWaiting(1);
    const repeats = [MAX_TTL_MS, 1].map((ttlMs) => context.createReservation(other, key, { owner: 'ann', ttlMs }));
    for (const repeat of [reservation, ...repeats]) {
      const entry = await repeat.reserveAndExpectApplied();
      assert.deepEqual(
        [entry.id, entry.sequence, entry.held, entry.reservation.expiresAt],
        [first.id, first.sequence, true, first.reservation.expiresAt],
      );
    }
  }),

  defineSingleCase('the owner of a reservation is stored unchanged, and differs from similar ones', async (context) => {
    const [client, other] = await context.connectTwo();
    for (const [owner, similarOwner] of edgeCaseOwners) {
      const key = context.createReservableKey(owner);
      const description = 'web 1: "🔒" !2.3';
      const reservation = context.createReservation(client, key, { owner, process: description });
      await reservation.reserveAndExpectCreated();
      await context.createReservation(other, key, { owner: similarOwner }).reserveAndExpectRefused(reservation);
      const entry = await context.createReservation(other, key, { owner }).reserveAndExpectApplied();
      assert.deepEqual([entry.id, entry.process], [reservation.id, description]);
    }
  }),

  defineSingleCase('a reservation outlives its client, and another extends and releases it', async (context) => {
    const key = context.createReservableKey();
    const [client, other] = await context.connectTwo();
    const reservation = context.createReservation(client, key);
    await reservation.reserveAndExpectCreated();
    await client.close?.();
    for (const ttlMs of [MAX_TTL_MS, context.longLeaseMs]) {
      await reservation.setTtl(ttlMs, other);
      const entry = await reservation.read(other);
      const untilExpiryMs = entry.reservation.expiresAt - (context.fixture.clock ?? systemClock).wall();
      for (const leftMs of [entry.leaseLeftMs, untilExpiryMs]) {
        const isClose = Math.abs(leftMs - ttlMs) < ttlMs / 50 + context.caseTimeoutMs;
        assert.ok(isClose, `${leftMs} of ${ttlMs} ms are left`);
      }
      await context.createClaim(other, key).tryAndExpectRefused();
    }
    await reservation.release(other);
    await context.createClaim(other, key).tryAndExpectHeld();
  }),

  defineSingleCase('a delayed change of a reservation cannot undo a later success', async (context) => {
    const key = context.createReservableKey();
    const [client, other] = await context.connectTwo();
    const reservation = context.createReservation(client, key);
    const created = await reservation.reserveAndExpectCreated();
    // The other client reads before each success, so that it must not rely on what it has seen.
    const beforeConfirmation = await reservation.read(other);
    await reservation.reserveAndExpectApplied();
    await reservation.changeAndExpectRefused(beforeConfirmation, other);
    const beforeExtension = await reservation.read(other);
    await reservation.setTtl(context.longLeaseMs);
    await reservation.changeAndExpectRefused(beforeExtension, other);
    const beforeRelease = await reservation.read(other);
    await reservation.release();
    await reservation.changeAndExpectRefused(beforeRelease, other);
    await context.waitForQueue(key);
    // A delayed copy of the first request brings the ID and the revision back, but not the sequence.
    const recreated = await reservation.reserveAndExpectCreated();
    assert.ok(recreated.sequence > created.sequence, `sequence ${recreated.sequence} after ${created.sequence}`);
    await reservation.changeAndExpectRefused({ ...(await reservation.read()), sequence: created.sequence }, other);
    await reservation.read();
  }),

  defineSingleCase('a reservation and a claim of any mode exclude each other', async (context) => {
    const [client, other] = await context.connectTwo();
    for (const maxHolders of [1, 3, Infinity]) {
      const key = context.createReservableKey();
      const holder = context.createClaim(other, key, { maxHolders });
      const reservation = context.createReservation(client, key);
      const first = await holder.attemptAndExpectHeld();
      await reservation.reserveAndExpectRefused(holder);
      await holder.withdrawAndExpectRemoved();
      const { sequence } = await reservation.reserveAndExpectCreated();
      await context.createClaim(other, key, { maxHolders }).tryAndExpectRefused();
      const waiter = context.createClaim(other, key, { maxHolders });
      await waiter.attemptAndExpectWaiting(1);
      await reservation.release();
      await context.createReservation(client, key).reserveAndExpectRefused(waiter);
      const last = await waiter.attemptAndExpectHeld();
      const sequences = [first.sequence, sequence, last.sequence];
      assert.ok(first.sequence < sequence && sequence < last.sequence, `sequences ${sequences.join(', ')} should rise`);
    }
  }),

  defineTimingSensitiveSingleCase('a reservation does not end early, also if it is extended', async (context) => {
    const [client, other] = await context.connectTwo();
    const ttlMs = 2 * context.shortLeaseMs;
    for (const isExtended of [false, true]) {
      const key = context.createReservableKey();
      const reservation = context.createReservation(client, key, { ttlMs });
      await reservation.reserveAndExpectCreated();
      const rival = context.createClaim(other, key);
      if (isExtended) {
        await rival.tryAcquire();
        await context.sleep(ttlMs / 4);
        await reservation.setTtl(ttlMs);
      }
      await context.waitUntil('the key becomes free', () => rival.tryAcquire());
      reservation.assertExpired();
    }
  }),

  defineTimingSensitiveSingleCase('a reservation ends on time for a client that never saw it', async (context) => {
    const client = await context.connect();
    const ttlMs = 2 * context.shortLeaseMs;
    const created = context.createReservation(client, context.createReservableKey(), { ttlMs });
    const shortened = context.createReservation(client, context.createReservableKey());
    await created.reserveAndExpectCreated();
    await shortened.reserveAndExpectCreated();
    await shortened.setTtl(ttlMs);
    await context.sleep(ttlMs + context.shortLeaseMs / 2);
    for (const reservation of [created, shortened]) {
      const successor = context.createReservation(client, reservation.key).request;
      await assertEndsOnTime(context, reservation, async () => {
        const newClient = await context.connect();
        return (await context.createReservation(newClient, reservation.key, successor).reserve()).isApplied;
      });
    }
  }),

  defineTimingSensitiveSingleCase('a reservation ends on time while a waiter renews its own lease', async (context) => {
    const key = context.createReservableKey();
    const [client, other] = await context.connectTwo();
    const reservation = context.createReservation(client, key, { ttlMs: 3 * context.shortLeaseMs });
    await reservation.reserveAndExpectCreated();
    const waiter = context.createClaim(other, key, { leaseMs: context.shortLeaseMs });
    await assertEndsOnTime(context, reservation, async () => (await waiter.attempt()).held);
    reservation.assertExpired();
  }),

  defineTimingSensitiveSingleCase('repeated requests of its owner do not prolong a reservation', async (context) => {
    const key = context.createReservableKey();
    const client = await context.connect();
    const reservation = context.createReservation(client, key, { owner: 'ann', ttlMs: 2 * context.shortLeaseMs });
    const { sequence } = await reservation.reserveAndExpectCreated();
    const repeat = context.createReservation(client, key, { owner: 'ann' });
    await assertEndsOnTime(
      context,
      reservation,
      async () => (await repeat.reserveAndExpectApplied()).sequence > sequence,
    );
    reservation.assertExpired();
  }),

  defineTimingSensitiveSingleCase(
    'an expired reservation cannot be extended, and its release does not affect the next holder',
    async (context) => {
      const key = context.createReservableKey();
      const [client, other] = await context.connectTwo();
      const reservation = context.createReservation(client, key, { ttlMs: context.shortLeaseMs });
      const entry = await reservation.reserveAndExpectCreated();
      await context.waitForQueue(key);
      await reservation.changeAndExpectRefused(entry);
      await context.createRun(client, reservation).tryAndExpectRefused();
      const successor = context.createReservation(other, key, { owner: reservation.request.owner });
      await successor.reserveAndExpectCreated();
      await reservation.changeAndExpectRefused(entry);
      await successor.read();
    },
  ),

  defineTimingSensitiveSingleCase('a waiter keeps its place behind a reservation of 400 days', async (context) => {
    const key = context.createReservableKey();
    const [client, other] = await context.connectTwo();
    // The waiter sleeps for half of its lease, and the other half must outlast a pause before and after that sleep.
    const leaseMs = 4 * context.shortLeaseMs;
    const reservation = context.createReservation(client, key, { ttlMs: MAX_TTL_MS });
    await reservation.reserveAndExpectCreated();
    const waiter = context.createClaim(other, key, { leaseMs });
    const lastWaiter = context.createClaim(client, key);
    await waiter.attemptAndExpectWaiting(1);
    await lastWaiter.attemptAndExpectWaiting(2);
    for (const endTime = context.now() + 1.4 * leaseMs; context.now() < endTime;) {
      const { retryAfterMs } = await waiter.attemptAndExpectWaiting(1);
      assert.ok(retryAfterMs < 2 * leaseMs, `a waiter with a lease of ${leaseMs} ms retries after ${retryAfterMs} ms`);
      await context.sleep(retryAfterMs);
    }
    await reservation.release();
    await waiter.attemptAndExpectHeld();
  }),

  ...addTag(
    'list',
    defineSingleCase('list returns a key with a reservation until the reservation is released', async (context) => {
      const key = context.createReservableKey();
      const [client, other] = await context.connectTwo();
      const reservation = context.createReservation(client, key);
      const isListed = async (): Promise<boolean> => (await context.listKeys(other, key)).has(key);
      await reservation.reserveAndExpectCreated();
      await context.waitForValue(true, isListed, 'whether the reserved key is listed');
      await reservation.release();
      await context.waitForValue(false, isListed, 'whether the released key is listed');
    }),
  ),
];

/**
 * Polls `hasEnded`, and fails if a request that was sent after the latest allowed end still finds the reservation. The
 * tolerance covers the round trips of the clients that write the key meanwhile.
 */
async function assertEndsOnTime(
  context: TestContext,
  reservation: CheckedReservation,
  hasEnded: () => Promise<boolean>,
): Promise<void> {
  const toleranceMs = context.shortLeaseMs / 2 + (context.fixture.maxReservationDelayMs ?? 0);
  for (;;) {
    const delayMs = context.now() - reservation.latestEnd;
    if (await hasEnded()) return;
    assert.ok(delayMs < toleranceMs, `reservation ${reservation.id} exists ${Math.floor(delayMs)} ms after its end`);
    await context.sleep(context.shortLeaseMs / 4);
  }
}
