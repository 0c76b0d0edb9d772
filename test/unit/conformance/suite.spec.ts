import { describe, expect, it } from '@jest/globals';
import { FaultyBackend } from '../../../lib/testing/conformance/faulty.backend.js';
import { type BackendFixture } from '../../../lib/testing/conformance/index.js';
import { IdleClock } from '../../support/idle-clock.js';
import { createMemoryFixture } from '../../support/memory.fixture.js';
import { collectCases } from '../../support/suites/collect-cases.js';

const SHARED = 'readers share the key, and a writer waits for all of them';

describe('the conformance suite', () => {
  it('reports a skipped case with its name and reason, and does not run it', async () => {
    const connect = (): never => {
      throw new Error('a skipped case was run');
    };
    const skip = [{ test: SHARED, reason: 'there are no readers' }];
    const [registered, ...others] = collectCases({ ...fixture(), connect, skip }, { only: SHARED });
    expect([registered!.name, others.length]).toEqual([`NOT RUN (there are no readers): ${SHARED}`, 0]);
    await registered!.run();
  });

  it('rejects a skip without a reason, and a skip or a selection that matches no case', () => {
    const skipping = (test: string | RegExp, reason: string) => () =>
      collectCases({ ...fixture(), skip: [{ test, reason }] });
    expect(skipping(SHARED, ' ')).toThrow('without a reason');
    expect(skipping('a case that was renamed', 'because')).toThrow('no case matches it');
    expect(() => collectCases(fixture(), { only: /renamed/ })).toThrow('No conformance case matches');
  });

  it('ends within the time limit of a case if the backend does not answer', async () => {
    const clock = new IdleClock();
    const connect = async (client: { leaseMs: number }): Promise<FaultyBackend> =>
      new FaultyBackend(await createMemoryFixture('hanging', { clock }).connect(client), { plan: () => 'hang', clock });
    const [hanging] = collectCases({ name: 'hanging', connect, clock }, { only: SHARED });
    const startedAt = clock.now();
    await expect(hanging!.run()).rejects.toThrow('did not end within');
    expect(clock.now() - startedAt).toBeLessThanOrEqual(hanging!.timeoutMs!);
  });
});

function fixture(): BackendFixture {
  return createMemoryFixture('memory', { clock: new IdleClock() });
}
