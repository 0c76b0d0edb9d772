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

  it('runs no other case beside a case of load, even if the test runner starts them concurrently', async () => {
    const clock = new IdleClock();
    const clients: string[] = [];
    const start = (label: string, only: string | RegExp): Promise<void> => {
      const memory = createMemoryFixture(label, { clock });
      const connect: BackendFixture['connect'] = async (options) => {
        await clock.after(1);
        clients.push(label);
        return memory.connect(options);
      };
      return collectCases({ ...memory, connect, maxHeldLocks: 10 }, { only })[0]!.run();
    };
    await Promise.all([start('before', SHARED), start('load', /many held locks/), start('after', SHARED)]);
    expect(clients.filter((label, index) => label !== clients[index - 1])).toEqual(['before', 'load', 'after']);
  });

  it('fails a case that the fixture cannot run and does not skip, and names the remedy', async () => {
    const [withoutProcess] = collectCases(createMemoryFixture(), { only: /exits without close/ });
    await expect(withoutProcess!.run()).rejects.toThrow('Add getChildProcessArgs');
    const [inVirtualTime] = collectCases(fixture(), { only: /in slices/ });
    await expect(inVirtualTime!.run()).rejects.toThrow('needs real time');
  });
});

function fixture(): BackendFixture {
  return createMemoryFixture('memory', { clock: new IdleClock() });
}
