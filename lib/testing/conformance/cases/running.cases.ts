import assert from 'node:assert/strict';
import { LockLostError } from '../../../errors/lock-lost.error.js';
import type { Lock } from '../../../core/lock.interface.js';
import { mutexCase, singleCase, timedCase } from '../conformance-case.js';
import { first, noFaults } from '../fault-plan.js';

/** `run` calls a body under a lock, and a lock can have several keys. */
export const runningCases = [
  mutexCase('run returns the result of the body after the lock is released', async (trial) => {
    const { mode } = trial.mutex;
    const key = await trial.mutexKey();
    const manager = await trial.manager({ leaseMs: trial.longMs });
    for (const value of ['done', undefined, 0]) {
      const body = async (): Promise<typeof value> => {
        await trial.queueHas(key, { holders: 1, waiters: 0 });
        return value;
      };
      assert.equal(await manager.run(key, { mode }, body), value);
      await trial.queueHas(key, { holders: 0, waiters: 0 });
    }
  }),

  mutexCase(
    'run rethrows the error of the body and frees the key, even if the release fails at first',
    async (trial) => {
      const { mode } = trial.mutex;
      const key = await trial.mutexKey();
      const { manager, faults } = await trial.faultyNode({ leaseMs: trial.longMs });
      const other = await trial.manager();
      const failure = new Error('thrown by the body');
      for (const plan of [noFaults, first(2, 'withdraw', 'fail')]) {
        faults.plan = plan;
        const body = (): never => {
          throw failure;
        };
        await assert.rejects(manager.run(key, { mode }, body), (error) => error === failure);
        await other.run(key, { mode }, () => undefined);
      }
    },
  ),

  mutexCase('run does not call the body if the lock is unavailable', async (trial) => {
    const key = await trial.mutexKey();
    const [manager, other] = [await trial.manager(), await trial.manager()];
    await trial.acquireFree(manager, key);
    let ran = false;
    const body = (): void => void (ran = true);
    await trial.assertUnavailable(200, (options) => other.run(key, options, body));
    assert.ok(!ran);
  }),

  timedCase(
    'run rejects with LockLostError if the lock was lost while the body ran, unless onLost is ignore',
    async (trial) => {
      const { mode } = trial.mutex;
      const node = await trial.faultyNode({ leaseMs: 2 * trial.leaseMs });
      const body = async ({ key, signal }: Lock): Promise<string> => {
        const [entry] = await trial.queue(key);
        await trial.claim(node.backend, key, { id: entry!.id }).withdraws();
        await trial.becomesTrue('the signal of the lock aborts', () => signal.aborted);
        return 'done';
      };
      const throwing = trial.inBackground(node.manager.run(await trial.mutexKey(), { mode }, body));
      const ignoring = node.manager.run(await trial.mutexKey(), { mode, onLost: 'ignore' }, body);
      assert.equal(await ignoring, 'done');
      await assert.rejects(throwing, LockLostError);
    },
  ),

  mutexCase('callers that acquire several keys in opposite orders do not deadlock', async (trial) => {
    const { mode } = trial.mutex;
    const keys = [await trial.mutexKey(), await trial.mutexKey(), await trial.mutexKey()];
    const reversed = keys.toReversed();
    const managers = [await trial.manager(), await trial.manager()];
    let running = 0;
    const runs = Array.from({ length: 10 }, (_, n) =>
      managers[n % 2]!.run(n % 3 === 0 ? keys : reversed, { mode }, async () => {
        running += 1;
        assert.equal(running, 1, 'number of bodies that run at the same time');
        await trial.sleep(1);
        running -= 1;
      }),
    );
    await Promise.all(runs.map((run) => trial.inBackground(run)));
  }),

  mutexCase('several keys are acquired together or not at all', async (trial) => {
    const [one, two, three] = [await trial.mutexKey(), await trial.mutexKey(), await trial.mutexKey()];
    const [manager, other] = [await trial.manager({ leaseMs: trial.longMs }), await trial.manager()];
    for (const taken of [one, two, three]) {
      const lockOfOther = await trial.acquireFree(other, taken);
      await trial.assertRefused(manager, [three, one, two]);
      await trial.assertUnavailable(50, (options) => manager.acquire([one, two, three], options));
      for (const key of [one, two, three]) await trial.queueHas(key, { holders: key === taken ? 1 : 0, waiters: 0 });
      await lockOfOther.release();
    }
    const lock = await trial.acquireFree(manager, [one, two, three]);
    for (const key of [one, two, three]) {
      assert.ok(lock.fencingTokens.get(key)! > 0n);
      await trial.assertRefused(other, key);
    }
    await lock.release();
    for (const key of [one, two, three]) await trial.acquireFree(other, key);
  }),

  singleCase('bodies under different keys run at the same time', async (trial) => {
    const manager = await trial.manager();
    let running = 0;
    const meet = async (): Promise<void> => {
      running += 1;
      await trial.becomesTrue('three bodies run at the same time', () => running === 3);
    };
    await Promise.all([0, 1, 2].map(() => trial.inBackground(manager.run(trial.key(), meet))));
  }),
];
