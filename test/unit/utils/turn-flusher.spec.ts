import { describe, expect, it } from '@jest/globals';
import { TurnFlusher } from '../../../lib/utils/turn-flusher.js';
import { flushPromises, VirtualClock } from '../../support/time/virtual-clock.js';

function setUp(onFlush: () => void = () => undefined) {
  const clock = new VirtualClock();
  const flushes = { count: 0 };
  const flusher = new TurnFlusher(clock, () => {
    flushes.count += 1;
    onFlush();
  });
  return { flusher, flushes, endTurn: () => clock.advance(0) };
}

describe('TurnFlusher', () => {
  it('flushes once at the end of each turn in which a flush was scheduled', async () => {
    const { flusher, flushes, endTurn } = setUp();
    for (let turn = 0; turn < 2; turn += 1) {
      for (let callback = 0; callback < 3; callback += 1) {
        flusher.schedule(false);
        await flushPromises();
      }
      expect(flushes.count).toBe(turn);
      await endTurn();
      expect(flushes.count).toBe(turn + 1);
    }
    await endTurn();
    expect(flushes.count).toBe(2);
  });

  it('flushes urgent requests once after the current callback, even if another flush is scheduled', async () => {
    const { flusher, flushes } = setUp();
    flusher.schedule(false);
    for (let callback = 0; callback < 2; callback += 1) {
      flusher.schedule(true);
      flusher.schedule(true);
      expect(flushes.count).toBe(callback);
      await flushPromises();
      expect(flushes.count).toBe(callback + 1);
    }
  });

  it.each([false, true])('flushes again if a flush schedules another one (urgent: %s)', async (isUrgent) => {
    const { flusher, flushes, endTurn } = setUp(() => {
      if (flushes.count === 1) flusher.schedule(isUrgent);
    });
    flusher.schedule(isUrgent);
    await endTurn();
    expect(flushes.count).toBe(2);
  });
});
