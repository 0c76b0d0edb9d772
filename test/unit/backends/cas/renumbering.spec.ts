import { describe, expect, it } from '@jest/globals';
import { createFencingToken } from '../../../../lib/core/contract/fencing-token.js';
import type { BackendClaim, ClaimStatus } from '../../../../lib/entries/backend.js';
import { flushPromises } from '../../../support/time/virtual-clock.js';
import { GatedWorld, gateThatOpens } from './gated-world.js';

const enqueue = { enqueue: true };

/** Returns a waiter that the run of a reservation has overtaken. The run and the reservation have ended. */
async function waitBehindRun(world: GatedWorld) {
  const { backend } = world.process();
  const { entry } = await backend.updateReservation({ type: 'reserve', key: 'a', id: 'r', owner: 'ann', ttlMs: 1_000 });
  const sequence = entry?.sequence ?? 0n;
  const process = world.process();
  const waiter = process.claim('waiter');
  await waiter.attempt(enqueue);
  const run = await world.join('run', { reservationSequence: sequence });
  await backend.updateReservation({ type: 'change', key: 'a', sequence, revision: 0, ttlMs: 0 });
  await run.withdraw();
  await process.backend.inspect('a');
  return { ...process, waiter };
}

function getToken(status: ClaimStatus): bigint {
  if (!status.held) throw new Error('the claim was not granted');
  return createFencingToken(status.sequence, status.ordinal ?? 0);
}

async function expectRisingTokens(waiter: BackendClaim, granted: ClaimStatus, next: BackendClaim): Promise<void> {
  expect(await waiter.withdraw()).toBe(true);
  expect(getToken(await next.attempt(enqueue))).toBeGreaterThan(getToken(granted));
}

describe('a waiter that gets a new sequence after the run of a reservation', () => {
  it('keeps a smaller token than a claim of another process that joins just before that', async () => {
    const world = new GatedWorld({ hasEdits: true });
    const { gate, waiter } = await waitBehindRun(world);
    // The first write conflicts with this claim, so the attempt has a fresh queue for its second one.
    await (await world.join('visitor')).withdraw();
    const next = world.process().claim('next');
    const joined = gateThatOpens();
    gate.next('write', {});
    for (const call of ['write', 'edit'] as const) gate.next(call, { executeAfter: joined.opens });
    const attempt = waiter.attempt(enqueue);
    await flushPromises();
    await next.attempt(enqueue);
    joined.open();
    await expectRisingTokens(waiter, await attempt, next);
  });

  it('does not share that sequence with an exclusive claim that joins in the same batch', async () => {
    const { backend, claim, waiter } = await waitBehindRun(new GatedWorld());
    const next = claim('next');
    const [, granted] = await Promise.all([next.attempt(enqueue), waiter.attempt(enqueue)]);
    const sequences = (await backend.inspect('a')).map(({ sequence }) => sequence);
    expect(new Set(sequences).size).toBe(2);
    await expectRisingTokens(waiter, granted, next);
  });
});
