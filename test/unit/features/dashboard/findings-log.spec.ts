import { expect, it } from '@jest/globals';
import { Test } from '@nestjs/testing';
import { LockModule, LockService, LockNotAcquiredError } from 'nestjs-locked';
import { LockDashboardModule } from 'nestjs-locked/dashboard';
import { LockDashboardService } from '../../../../lib/features/dashboard/lock-dashboard.service.js';
import { LogCollector, advanceSeconds, freezeTime } from '../../../support/applications/apps.js';
import { trackPromise } from '../../../support/backends/test-cluster.js';
import { triggerReporter } from '../diagnostics/trigger-reporter.js';

it('the log says once why callers have waited in vain', async () => {
  freezeTime();
  const log = new LogCollector();
  const imports = [LockModule.forRoot({ drainMs: 0 }), LockDashboardModule.forRoot({ insecure: true })];
  const module = await Test.createTestingModule({ imports }).setLogger(log).compile();
  await module.init();
  const locks = module.get(LockService);
  try {
    void trackPromise(locks.run('order:7', { operation: 'Orders.ship' }, () => new Promise(() => undefined)));
    const waits = [5_500, 6_500, 60_000].map((waitMs) =>
      trackPromise(locks.acquire('order:7', { operation: 'Orders.look', waitMs })),
    );
    for (let seconds = 0; seconds < 12; seconds += 0.5) {
      await advanceSeconds(0.5);
      triggerReporter(locks);
    }
    const refused = expect.any(LockNotAcquiredError);
    expect(waits.map(({ error }) => error)).toEqual([refused, refused, undefined]);
    expect(log.warnings).toEqual([
      expect.stringMatching(/`Orders\.ship` on .+ has held `order:7` for \d+ s, and .+ timed out\. .+ Free the key/),
    ]);
    // A later round has the same finding, and does not repeat it.
    await module.get(LockDashboardService).scanners[0]!.refresh();
    expect(log.warnings).toHaveLength(1);
  } finally {
    await Promise.all([module.close(), advanceSeconds(5)]);
  }
});

it('the log names a holder because of which calls are refused for minutes, although nobody has the page open', async () => {
  freezeTime();
  const log = new LogCollector();
  const imports = [LockModule.forRoot({ drainMs: 0 }), LockDashboardModule.forRoot({ insecure: true })];
  const module = await Test.createTestingModule({ imports }).setLogger(log).compile();
  await module.init();
  const locks = module.get(LockService);
  try {
    void trackPromise(locks.run('order:7', { operation: 'Orders.ship' }, () => new Promise(() => undefined)));
    for (let seconds = 0; seconds < 220; seconds += 0.5) {
      await advanceSeconds(0.5);
      if (seconds === 170) expect(log.warnings).toEqual([]);
      void trackPromise(locks.acquire('order:7', { waitMs: 0 }));
      triggerReporter(locks);
    }
    expect(log.warnings).toEqual([expect.stringMatching(/has held `order:7` for .+, and \d+ calls found it busy/)]);
  } finally {
    await Promise.all([module.close(), advanceSeconds(5)]);
  }
});
