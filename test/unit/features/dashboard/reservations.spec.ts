import { expect, it } from '@jest/globals';
import { LockManager } from 'nestjs-locked';
import { MemoryBackend } from 'nestjs-locked/memory';
import { buildViewModel } from '../../../../lib/features/dashboard/view-model.js';
import { LockScanner } from '../../../../lib/features/diagnostics/survey/lock-scanner.js';
import { advanceSeconds, freezeTime } from '../../../support/applications/apps.js';
import { trackPromise } from '../../../support/backends/test-cluster.js';

it('a reservation does not hang, however long callers wait for it, but a run under it can', async () => {
  freezeTime();
  const locks = new LockManager({ backend: new MemoryBackend(), drainMs: 0 });
  const scanner = new LockScanner('default', locks);
  const viewAfter = async (seconds: number): Promise<object> => {
    await advanceSeconds(seconds);
    await scanner.refreshForViewer('', 'seat:7');
    return buildViewModel([scanner], '', 'seat:7', 'default');
  };
  const reservation = { owner: 'ann', expiresAt: Date.now() + 3_600_000 };
  await locks.reserve('seat:7', { owner: 'ann', ttlMs: 3_600_000 });
  void trackPromise(locks.acquire('seat:7', { waitMs: 3_600_000 }));
  await viewAfter(0);
  expect(await viewAfter(600)).toMatchObject({
    findings: [],
    keys: {
      rows: [
        {
          key: 'seat:7',
          waiters: 1,
          isHanging: false,
          holder: { reservation, canRelease: false, durationMs: 600_000 },
        },
      ],
    },
  });

  const hang = (): Promise<void> => new Promise(() => undefined);
  void trackPromise(locks.runWithReservation({ key: 'seat:7', owner: 'ann' }, { operation: 'Seats.sell' }, hang));
  // The ten minutes of the reservation do not count against the run.
  expect(await viewAfter(2)).toMatchObject({ findings: [] });
  expect(await viewAfter(6)).toMatchObject({
    findings: [{ sentence: expect.stringMatching(/^`Seats\.sell` on .+ has held `seat:7` for 6 s, while 1 caller/) }],
    queue: { claims: [{ operation: 'Seats.sell' }, { reservation, isHolder: true }, { isHolder: false }] },
  });
  await Promise.all([locks.close(), advanceSeconds(5)]);
});
