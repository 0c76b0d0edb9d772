import { describe, expect, it, jest } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { INTERNALS } from '../../../lib/core/internals.js';
import { LockManager } from '../../../lib/core/index.js';
import { parseOwner } from '../../../lib/core/lock-owner.js';
import { LockService } from '../../../lib/lock.service.js';
import { ProcessReporter } from '../../../lib/diagnostics/process-reporter.js';
import { flushPromises } from '../../support/virtual-clock.js';
import { trackPromise, TestCluster } from '../../support/test-cluster.js';

const LEASE = 1_000;

describe('the report of a process', () => {
  class ReportingManager extends LockManager {
    readonly reporter = new ProcessReporter({
      ...this[INTERNALS],
      owner: parseOwner('[]'),
      warn: () => undefined,
    });
  }

  /** A manager that has reported, and has been idle since. `look`: looks until the next report is due. */
  async function idle(world: TestCluster) {
    const locks = new ReportingManager({ backend: world.memory }, { clock: world.clock, random: world.random });
    const look = async (): Promise<void> => {
      for (let looks = 0; looks < 6; looks += 1) {
        await world.clock.advance(500);
        locks.reporter.poll();
      }
      await flushPromises();
    };
    const lock = await locks.acquire('k');
    await look();
    await lock.release();
    await look();
    return { locks, look };
  }

  it('is one, even if its deletion has failed', async () => {
    const world = new TestCluster();
    const { locks, look } = await idle(world);
    const publish = world.memory.writeReport.bind(world.memory);
    world.memory.writeReport = () => Promise.reject(new Error('connection reset'));
    await look();
    world.memory.writeReport = publish;
    await locks.acquire('k');
    await look();
    expect(await world.memory.readReports()).toHaveLength(1);
  });

  it('is deleted before the backend is closed', async () => {
    const world = new TestCluster();
    const { locks, look } = await idle(world);
    const order: string[] = [];
    world.memory.writeReport = () => world.after(20).then(() => void order.push('deleted'));
    Object.assign(world.memory, { close: async () => void order.push('closed') });
    await look();
    locks.reporter.stop();
    void locks.close();
    await world.clock.advance(5_000);
    expect(order.at(-1)).toBe('closed');
  });
});

it('a lock that is lost while its service closes is logged like any other', async () => {
  const world = new TestCluster();
  const warn = jest.spyOn(Logger.prototype, 'warn').mockImplementation(() => undefined);
  const locks = new LockService(
    { backend: world.memory, leaseMs: LEASE },
    { clock: world.clock, random: world.random },
  );
  const call = trackPromise(locks.run('k', () => world.after(5 * LEASE)));
  await flushPromises();
  const closing = locks.close();
  await world.dropQueue('k');
  await world.clock.advance(5 * LEASE);
  await Promise.all([closing, world.clock.advance(20 * LEASE)]);
  const lines = warn.mock.calls.map(([line]) => String(line));
  warn.mockRestore();
  expect(call.error).toMatchObject({ code: 'LOCK_LOST' });
  expect(lines).toEqual([expect.stringContaining('was lost')]);
});
