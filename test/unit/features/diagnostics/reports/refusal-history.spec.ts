import { describe, expect, it } from '@jest/globals';
import { RefusalHistory } from '../../../../../lib/features/diagnostics/reports/refusal-history.js';

describe('the history of refusals', () => {
  it('keeps 1,000 keys, and prefers a new key to the long streaks that have ended', () => {
    const history = new RefusalHistory();
    const streak = {
      operation: undefined,
      timeoutCount: 0,
      lastTimeoutAt: -Infinity,
      count: 2,
      firstAt: 0,
      lastAt: 50_000,
    };
    const ended = new Map(Array.from({ length: 1_000 }, (_, index) => [`old:${index}`, streak]));
    history.add({ byKey: ended, overflowCount: 0 }, 50_000);
    const now = 120_000;
    history.add({ byKey: new Map([['new', { ...streak, firstAt: now, lastAt: now }]]), overflowCount: 0 }, now);
    const list = history.list(now, Infinity);
    expect([list[0]!.key, list.length, history.size]).toEqual(['new', 1_000, 1_001]);
  });
});
