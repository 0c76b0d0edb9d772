import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { type LockEvent, LockManager } from '../../../lib/core/index.js';
import { type BlockingRun, SkipMonitor } from '../../../lib/scheduling/skip-monitor.js';
import { TestCluster } from '../../support/test-cluster.js';

const TICK = new Date('2026-01-01T06:00:00Z');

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
    { backend: world.memory, owner: { application: 'shop' } },
    { clock: world.clock, random: world.random },
  );
  locks.subscribe((event) => event.type === 'tick' && events.push(event));
  const logger = { log: () => undefined, warn: (message: string) => warnings.push(message) };
  return new SkipMonitor(locks, { name: 'import', operation: 'Orders.import' }, logger);
}

function createRun(id: string, application = 'shop'): BlockingRun {
  return { id, owner: JSON.stringify([application, 'web-1', 7]) };
}

const getRepeated = (): boolean[] => events.map(({ isRepeatedSkip }) => isRepeatedSkip);

describe('SkipMonitor', () => {
  it('warns when one run has caused 3, 6 and 12 skips', async () => {
    const monitor = createMonitor();
    for (let skips = 0; skips < 13; skips += 1) await monitor.reportSkip(TICK, createRun('a'));
    expect(warnings).toEqual(
      [3, 6, 12].map((count) => expect.stringContaining(`at web-1 (pid 7). That run has caused ${count} skips.`)),
    );
    expect(getRepeated()).toEqual([false, false, ...Array.from({ length: 11 }, () => true)]);
  });

  it('warns from the first skip if the run is older than an hour', async () => {
    const monitor = createMonitor();
    for (const minutes of [59, 61]) {
      await monitor.reportSkip(TICK, { ...createRun(`run-${minutes}`), since: world.clock.wall() - minutes * 60_000 });
    }
    expect(getRepeated()).toEqual([false, true]);
    expect(warnings).toEqual([expect.stringContaining('That run has caused 1 skip.')]);
  });

  it('counts anew for each run', async () => {
    const monitor = createMonitor();
    for (const id of 'aabbcd') await monitor.reportSkip(TICK, createRun(id));
    expect(warnings).toEqual([]);
    expect(getRepeated()).not.toContain(true);
  });

  it('adds up the ticks that different replicas skip', async () => {
    for (let replicas = 0; replicas < 3; replicas += 1) await createMonitor().reportSkip(TICK, createRun('a'));
    expect(getRepeated()).toEqual([false, false, true]);
  });

  it('does not add up the skips of replicas that each get every tick', async () => {
    for (let replicas = 0; replicas < 3; replicas += 1) await createMonitor().reportSkip(undefined, createRun('a'));
    expect(getRepeated()).toEqual([false, false, false]);
  });

  it('reports skips of an unknown run, but not as repeated', async () => {
    const monitor = createMonitor();
    for (let skips = 0; skips < 3; skips += 1) await monitor.reportSkip(TICK, undefined);
    expect(getRepeated()).toEqual([false, false, false]);
  });

  it('warns even if the records fail', async () => {
    for (const method of ['read', 'write'] as const)
      jest.spyOn(world.memory.records, method).mockRejectedValue(new Error('connection reset'));
    const monitor = createMonitor();
    for (let skips = 0; skips < 3; skips += 1) await monitor.reportSkip(TICK, createRun('a'));
    expect(warnings).toHaveLength(1);
  });

  it('warns once if the run belongs to another application', async () => {
    const monitor = createMonitor();
    for (const id of 'ab') await monitor.reportSkip(TICK, createRun(id, 'blog'));
    expect(warnings).toEqual([expect.stringContaining('`import` of shop was skipped for a run of blog')]);
  });
});
