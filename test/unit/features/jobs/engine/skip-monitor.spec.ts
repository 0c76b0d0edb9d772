import { beforeEach, describe, expect, it } from '@jest/globals';
import { type LockEvent, LockManager } from '../../../../../lib/core/index.js';
import { type BlockingRun, SkipMonitor } from '../../../../../lib/features/jobs/engine/skip-monitor.js';
import { TestCluster } from '../../../../support/backends/test-cluster.js';
import { flushPromises } from '../../../../support/time/virtual-clock.js';

const TICK = { key: 'import', plannedAt: new Date('2026-01-01T06:00:00Z'), attempt: 1, countTicksSince: () => 1 };

let world: TestCluster;
let warnings: string[];
let events: (LockEvent & { readonly type: 'tick' })[];
beforeEach(() => {
  world = new TestCluster();
  warnings = [];
  events = [];
});

/** Returns the monitor of a new replica. */
function createMonitor(): SkipMonitor {
  const locks = new LockManager(
    { backend: world.memory, application: 'shop' },
    { clock: world.clock, random: world.random },
  );
  locks.subscribe((event) => event.type === 'tick' && events.push(event));
  const logger = { log: () => undefined, warn: (message: string) => warnings.push(message) };
  return new SkipMonitor(locks, { name: 'import', operation: 'Orders.import' }, logger);
}

function createRun(id: string): BlockingRun {
  return { id, process: JSON.stringify(['shop', 'web-1', 7]) };
}

async function getRepeated(): Promise<boolean[]> {
  await flushPromises();
  return events.map(({ isRepeatedSkip }) => isRepeatedSkip);
}

describe('SkipMonitor', () => {
  const createOldRun = (id: string, minutes = 3): BlockingRun => ({
    ...createRun(id),
    since: world.clock.wall() - minutes * 60_000,
  });
  const getCounts = (): string[] => warnings.flatMap((warning) => /has caused (\d+)/.exec(warning)?.[1] ?? []);

  it('does not warn about a run that is younger than three minutes', async () => {
    const monitor = createMonitor();
    for (let skips = 0; skips < 100; skips += 1) monitor.reportSkip(TICK, createOldRun('a', 2.9));
    expect(warnings).toEqual([]);
    expect(await getRepeated()).not.toContain(true);
  });

  it('warns about an older run at 1, 2, 4 and 8 skips, and counts again for the next run', async () => {
    const monitor = createMonitor();
    for (const id of 'aaaaaaaaab') monitor.reportSkip(undefined, createOldRun(id));
    expect(getCounts()).toEqual(['1', '2', '4', '8', '1']);
    expect(await getRepeated()).not.toContain(false);
  });

  it('counts the ticks since the start of the run, which other replicas may have skipped', () => {
    for (const count of [3, 4, 5])
      createMonitor().reportSkip({ ...TICK, countTicksSince: () => count }, createOldRun('a'));
    expect(getCounts()).toEqual(['4']);
  });

  it('reports skips of an unknown run, but not as repeated', async () => {
    const monitor = createMonitor();
    for (let skips = 0; skips < 3; skips += 1) monitor.reportSkip(TICK, undefined);
    expect(await getRepeated()).toEqual([false, false, false]);
  });
});
