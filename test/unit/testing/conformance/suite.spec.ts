import { describe, expect, it } from '@jest/globals';
import { describeBackendConformance, type TestRunner } from '../../../../lib/entries/conformance.js';
import { FaultyBackend } from '../../../support/conformance/faulty.backend.js';
import type { FullFixture, FullSelector, FullSelection } from '../../../support/conformance/full-fixture.interface.js';
import { createMemoryFixture } from '../../../support/conformance/memory.fixture.js';
import { collectCases } from '../../../support/suites/collect-cases.js';
import { IdleClock } from '../../../support/time/idle-clock.js';

const SHARED = { name: 'readers share the key, and a writer waits for all of them' };
const MANY_LOCKS = { name: 'many held locks are all renewed, and free keys are granted meanwhile' };
const SLICES = { name: 'a job that blocks the event loop in slices keeps its lock' };

describe('the conformance suite', () => {
  it('is published with the cases of the part "claims"', async () => {
    const cases = new Map<string, () => Promise<void>>();
    const runner: TestRunner = { describe: (_, body) => body(), it: (name, run) => cases.set(name, run) };
    describeBackendConformance({ ...fixture(), skip: [] }, runner);
    expect([...cases.keys()]).toEqual(collectCases(fixture(), { only: ['claims'] }).map(({ name }) => name));
    await expect(cases.get('a claim on a free key is granted at once [exclusive]')?.()).resolves.toBeUndefined();
  });

  it('reports a skipped case with its name and reason, and does not run it', async () => {
    const connect = (): never => {
      throw new Error('a skipped case was run');
    };
    const skip = [{ test: SHARED, reason: 'there are no readers' }];
    const [registered, ...others] = collectCases({ ...fixture(), connect, skip }, { only: [SHARED] });
    expect([registered!.name, others.length]).toEqual([`NOT RUN (there are no readers): ${SHARED.name}`, 0]);
    await registered!.run();
  });

  it('rejects a skip without a reason', () => {
    expect(() => collectCases({ ...fixture(), skip: [{ test: SHARED, reason: ' ' }] })).toThrow('without a reason');
  });

  it.each(['reports', { name: 'a case that was renamed' }, /notified/] as unknown as FullSelector[])(
    'rejects the selector %p, even beside one that matches',
    (selector) => {
      const message = 'No conformance case matches';
      expect(() => collectCases(fixture(), { only: ['claims', selector] })).toThrow(message);
      expect(() => collectCases(fixture(), { except: ['load', selector] })).toThrow(message);
      expect(() => collectCases({ ...fixture(), skip: [{ test: selector, reason: 'because' }] })).toThrow(message);
    },
  );

  it('rejects a tag whose cases are all left out, and an empty selection', () => {
    const selection = { only: ['locks', 'records'], except: ['claims'] } as const;
    expect(() => collectCases(fixture(), selection)).toThrow("'records' selects no conformance case");
    expect(() => collectCases(fixture(), { only: [] })).toThrow('select no conformance case');
  });

  it('selects the cases that match any selector of only, and none of except', () => {
    const name = 'a claim on a free key is granted at once';
    const getNames = (selection: FullSelection) => collectCases(fixture(), selection).map((each) => each.name);
    expect(getNames({ only: [{ name }] })).toEqual([`${name} [exclusive]`, `${name} [limit 5, 4 taken]`]);
    expect(getNames({ only: [SHARED, { name }], except: ['semaphore'] })).toEqual([`${name} [exclusive]`, SHARED.name]);
  });

  it('does not repeat a case that has failed after a long pause', async () => {
    const clock = new (class extends IdleClock {
      pause = (): void => this.skip(5_000);
    })();
    const memory = createMemoryFixture('pausing', { clock });
    let failures = 0;
    const connect: FullFixture['connect'] = (options) => {
      if (failures > 0) return memory.connect(options);
      failures += 1;
      return clock.after(1).then(() => {
        clock.pause();
        throw new Error('a rare fault');
      });
    };
    const only = [{ name: 'renewals keep a claim held for longer than its lease' }];
    await expect(collectCases({ ...memory, connect }, { only })[0]!.run()).rejects.toThrow('a rare fault');
  });

  it('ends within the time limit of a case if the backend does not answer', async () => {
    const clock = new IdleClock();
    const connect = async (client: { leaseMs: number }): Promise<FaultyBackend> =>
      new FaultyBackend(await createMemoryFixture('hanging', { clock }).connect(client), { plan: () => 'hang', clock });
    const [hanging] = collectCases({ name: 'hanging', connect, clock }, { only: [SHARED] });
    const startedAt = clock.now();
    await expect(hanging!.run()).rejects.toThrow('did not end within');
    expect(clock.now() - startedAt).toBeLessThanOrEqual(hanging!.timeoutMs!);
  });

  it('runs no other case beside a case of load, even if the test runner starts them concurrently', async () => {
    const clock = new IdleClock();
    const clients: string[] = [];
    const start = (label: string, selector: FullSelector): Promise<void> => {
      const memory = createMemoryFixture(label, { clock });
      const connect: FullFixture['connect'] = async (options) => {
        await clock.after(1);
        clients.push(label);
        return memory.connect(options);
      };
      return collectCases({ ...memory, connect, maxHeldLocks: 10 }, { only: [selector] })[0]!.run();
    };
    await Promise.all([start('before', SHARED), start('load', MANY_LOCKS), start('after', SHARED)]);
    expect(clients.filter((label, index) => label !== clients[index - 1])).toEqual(['before', 'load', 'after']);
  });

  it('fails a case that the fixture cannot run and does not skip, and names the remedy', async () => {
    const [withoutProcess] = collectCases(createMemoryFixture(), { only: ['process-exit'] });
    await expect(withoutProcess!.run()).rejects.toThrow('Add getChildProcessArgs');
    const [inVirtualTime] = collectCases(fixture(), { only: [SLICES] });
    await expect(inVirtualTime!.run()).rejects.toThrow('needs real time');
  });
});

function fixture(): FullFixture {
  return createMemoryFixture('memory', { clock: new IdleClock() });
}
