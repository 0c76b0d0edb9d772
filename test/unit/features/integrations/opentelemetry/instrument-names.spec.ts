// Dashboards and alerts depend on these names and units, so a failure means a breaking change.
import { expect, it, jest } from '@jest/globals';
import { metrics } from '@opentelemetry/api';
import { MeterProvider } from '@opentelemetry/sdk-metrics';
import { LockModule, LockService } from 'nestjs-locked';
import { LockTelemetryModule } from 'nestjs-locked/opentelemetry';
import { startApp } from '../../../../support/applications/apps.js';

it('creates the metrics of version 1.0', async () => {
  const meter = new MeterProvider().getMeter('test');
  const methods = ['createHistogram', 'createUpDownCounter', 'createCounter', 'createObservableGauge'] as const;
  const spies = methods.map((method) => jest.spyOn(meter, method));
  metrics.setGlobalMeterProvider({ getMeter: () => meter });

  const app = await startApp({ imports: [LockModule.forRoot(), LockTelemetryModule.forRoot()] });
  await app.get(LockService).run('a', () => undefined);

  const created = spies.map(({ mock }) => mock.calls.map(([name, options]) => `${name} ${options?.unit}`));
  expect(created).toEqual([
    ['lock.wait.duration s', 'lock.hold.duration s'],
    ['lock.waiting {caller}', 'lock.held {lock}'],
    [
      'lock.not_acquired {caller}',
      'lock.losses {lock}',
      'lock.reservations {event}',
      'lock.job.ticks {tick}',
      'lock.job.repeated_skips {tick}',
      'lock.renewal.failures {renewal}',
      'lock.release.failures {release}',
    ],
    ['lock.hold.contended s'],
  ]);
});
