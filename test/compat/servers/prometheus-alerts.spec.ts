import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { type INestApplication, Module } from '@nestjs/common';
import { metrics } from '@opentelemetry/api';
import { PrometheusExporter } from '@opentelemetry/exporter-prometheus';
import { MeterProvider } from '@opentelemetry/sdk-metrics';
import { JobScheduler, LockModule, LockService } from 'nestjs-locked';
import { LockTelemetryModule } from 'nestjs-locked/opentelemetry';
import { RedisBackend } from 'nestjs-locked/redis';
import { SkipMonitor } from '../../../lib/features/jobs/engine/skip-monitor.js';
import { startApp } from '../../support/applications/apps.js';
import { findFreePort } from '../../support/servers/free-port.js';
import { type PrometheusServer, startPrometheus } from '../../support/servers/prometheus-server.js';
import { type RedisServer, startRedisServer } from '../../support/servers/redis-server.js';
import { until } from '../../support/time/until.js';

/** Without the delays of the alerts, which would only make the test longer. */
const RULES = readFileSync(join(import.meta.dirname, '../../../sample/08-observability/alerts.yml'), 'utf8').replace(
  /^ +for: .*\n/gm,
  '',
);

describe('the alert rules', () => {
  let redis: RedisServer;
  let exporter: PrometheusExporter;
  let prometheus: PrometheusServer;
  let app: INestApplication;
  let locks: LockService;

  beforeAll(async () => {
    redis = await startRedisServer();
    const port = await findFreePort();
    exporter = new PrometheusExporter({ port, host: '127.0.0.1' });
    metrics.setGlobalMeterProvider(new MeterProvider({ readers: [exporter] }));
    prometheus = await startPrometheus(`http://127.0.0.1:${port}`, RULES);
  });
  afterAll(async () => {
    await prometheus?.stop();
    await exporter?.shutdown();
    await redis?.stop();
  });

  /** Starts an application that has used a lock, and expects that no alert fires. */
  async function calm(): Promise<void> {
    const backend = new RedisBackend({ url: redis.url, onWarning: () => undefined });
    @Module({
      imports: [LockModule.forRoot({ backend, drainMs: 100 }), LockTelemetryModule.forRoot()],
    })
    class AppModule {}
    app = await startApp({ imports: [AppModule] });
    locks = app.get(LockService);
    await locks.run('a', { operation: 'Orders.ship' }, () => sleep(3_000));
    expect(await prometheus.alerts()).toEqual([]);
  }

  async function fires(alert: string): Promise<void> {
    await until(`${alert} fires`, async () => (await prometheus.alerts()).includes(alert));
  }

  it('each fire after their incident, and not before', async () => {
    await calm();
    const never = new Promise<never>(() => undefined);
    void locks.run('hangs', { operation: 'Payments.capture' }, () => never).catch(() => undefined);
    void locks.run('hangs', { operation: 'Orders.cancel', waitMs: 600_000 }, () => never).catch(() => undefined);
    await fires('LockHolderHangs');
    expect(await prometheus.alerts()).toEqual(['LockHolderHangs']);

    // The monitor gets a run that has been blocking its job for ten minutes.
    const logger = { log: () => undefined, warn: () => undefined };
    const monitor = new SkipMonitor(locks, { name: 'import', operation: 'Orders.import' }, logger);
    for (let skips = 0; skips < 3; skips += 1)
      monitor.reportSkip(undefined, { id: 'run', since: Date.now() - 600_000 });
    await fires('JobDidNotRun');

    // The alert is listed once for each job and outcome.
    await app.get(JobScheduler).set('fails', { cron: '* * * * * *' }, () => Promise.reject(new Error('no data')));
    const countJobAlerts = async (): Promise<number> =>
      (await prometheus.alerts()).filter((alert) => alert === 'JobDidNotRun').length;
    await until('JobDidNotRun fires for a failed run', async () => (await countJobAlerts()) >= 2);
    await app.get(JobScheduler).remove('fails');

    const tries = async (): Promise<unknown> =>
      Promise.all(
        Array.from({ length: 20 }, () => locks.tryAcquire('hangs', { operation: 'Orders.look', waitMs: 200 })),
      );
    // The calls go on until the alert fires, because a rate needs two measurements that differ.
    await until('LocksBusy fires', async () => {
      await tries();
      await sleep(250);
      return (await prometheus.alerts()).includes('LocksBusy');
    });
    expect(await prometheus.alerts()).not.toContain('LocksLost');

    await redis.admin.flushall();
    await fires('LocksLost');
    expect(await prometheus.alerts()).not.toContain('LockBackendFails');

    redis.pause();
    await expect(locks.acquire('b', { waitMs: 1_000 })).rejects.toThrow('redis');
    await fires('LockBackendFails');
    redis.resume();
  });
});
