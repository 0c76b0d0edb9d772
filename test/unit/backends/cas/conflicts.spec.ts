import { describe, expect, it } from '@jest/globals';
import type { BackendClaim } from '../../../../lib/entries/backend.js';
import { type GatedProcess, GatedWorld, LEASE } from './gated-world.js';

const enqueue = { enqueue: true };
const WRITE_MS = 4;
const LONG_LEASE = 10 * LEASE;

/** Makes each write of a process take `WRITE_MS`. The next `count` of them conflict with a renewal of `rival`. */
function loseWrites({ clock }: GatedWorld, { gate }: GatedProcess, rival: BackendClaim, count: number): void {
  const write = gate.write.bind(gate);
  gate.calls.length = 0;
  gate.write = async (request) => {
    if (gate.count('write') < count) await rival.renew(LONG_LEASE);
    clock.stall(WRITE_MS);
    return write(request);
  };
}

describe('a claim whose writes keep conflicting', () => {
  it('stops joining a busy queue after 16 of them, and is back before the queue can have run empty', async () => {
    const world = new GatedWorld();
    const holder = await world.join('holder');
    for (const id of ['second', 'third']) await world.join(id);
    const process = world.process();
    loseWrites(world, process, holder, 100);
    // The random fraction is 0.5.
    const retryAfterMs = 1 + 0.5 * 3 * WRITE_MS;
    expect(await process.claim('new').attempt(enqueue)).toEqual({ held: false, ahead: 3, retryAfterMs });
    expect(process.gate.count('write')).toBe(16);
  });

  it('goes on if it could share the key at once', async () => {
    const world = new GatedWorld();
    const shared = { maxHolders: Infinity };
    const reader = await world.join('reader', shared);
    const process = world.process();
    loseWrites(world, process, reader, 20);
    expect(await process.claim('new', shared).attempt(enqueue)).toMatchObject({ held: true });
  });

  it('goes on if it is a single try, which cannot become an edit', async () => {
    const world = new GatedWorld({ hasEdits: true });
    const shared = { maxHolders: Infinity };
    const reader = await world.join('reader', shared);
    const process = world.process();
    loseWrites(world, process, reader, 10);
    const tries = ['first', 'second'].map((id) => process.claim(id, shared).attempt({ enqueue: false }));
    expect(await Promise.all(tries)).toMatchObject([{ held: true }, { held: true }]);
  });

  it('postpones its heartbeat after two of them, and keeps its place', async () => {
    const world = new GatedWorld();
    const holder = await world.join('holder', { leaseMs: LONG_LEASE });
    const process = world.process();
    const waiter = process.claim('waiter');
    const { sequence } = await waiter.attempt(enqueue);
    await world.clock.advance(LEASE / 2);
    loseWrites(world, process, holder, 100);
    // The random half of two writes, and as much again as the jitter of the core may take off.
    const retryAfterMs = expect.closeTo(WRITE_MS / 0.9);
    expect(await waiter.attempt(enqueue)).toEqual({ held: false, ahead: 1, sequence, retryAfterMs });
    expect(process.gate.count('write')).toBe(2);
  });
});
