import { subscribe } from 'node:diagnostics_channel';
import { expect, it } from '@jest/globals';
import { LockModule, LockService } from 'nestjs-locked';
import { LockDashboardModule } from 'nestjs-locked/dashboard';
import { Log } from '../../support/apps.js';
import { until } from '../../support/until.js';
import { run } from '../../e2e/dashboard/applications.js';

it('the log and a channel say once why callers have waited in vain', async () => {
  const log = new Log();
  const found: unknown[] = [];
  subscribe('nestjs-locked:finding', (finding) => found.push(finding));
  const { app } = await run(
    { imports: [LockModule.forRoot({ drainMs: 100 }), LockDashboardModule.forRoot()] },
    { prepare: (application) => application.useLogger(log) },
  );
  const locks = app.get(LockService);
  void locks.run('order:7', { site: 'Orders.ship' }, () => new Promise(() => undefined)).catch(() => undefined);
  const wait = (waitMs: number): Promise<unknown> => locks.acquire('order:7', { site: 'Orders.look', waitMs });
  void wait(60_000).catch(() => undefined);
  await Promise.all([5_500, 6_500].map((waitMs) => expect(wait(waitMs)).rejects.toThrow('Could not acquire')));
  await until('the log says why', () => log.warnings.length > 0);
  expect(log.warnings).toEqual([
    expect.stringMatching(/`Orders\.ship` on .+ has held order:7 for \d+ s, while .+ free the key/),
  ]);
  expect(found).toMatchObject([{ service: 'default', keys: ['order:7'], isHanging: true }]);
}, 60_000);
