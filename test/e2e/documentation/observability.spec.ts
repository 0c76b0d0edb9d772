import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { runInThisContext } from 'node:vm';
import { describe, expect, it } from '@jest/globals';
import { Module } from '@nestjs/common';
import { LockLostError, LockModule, LockService } from 'nestjs-locked';
import { TestingBackend } from 'nestjs-locked/testing';
import { HealthModule } from '../../../docs/snippets/observability/health.module.js';
import { LockEventsService } from '../../../docs/snippets/observability/lock-events.service.js';
import { TelemetryModule } from '../../../docs/snippets/observability/telemetry.module.js';
import { LogCollector } from '../../support/applications/apps.js';
import { Telemetry } from '../../support/applications/telemetry.js';
import { withApplication } from '../../support/repository/documentation.js';
import { ROOT } from '../../support/repository/source.js';

describe('docs/observability.md', () => {
  it('shows a health check, whose lock appears in the metrics', async () => {
    @Module({ imports: [LockModule.forRoot(), TelemetryModule, HealthModule] })
    class AppModule {}

    const telemetry = new Telemetry();
    try {
      await withApplication(AppModule, async (app) => {
        const health = await (await fetch(`${await app.getUrl()}/health`)).json();
        expect(health).toMatchObject({ status: 'ok', details: { locks: { status: 'up' } } });
        expect(await telemetry.total('lock.wait.duration')).toBe(1);
      });
    } finally {
      await telemetry.stop();
    }
  });

  it.each(['docs/observability.md', 'lib/features/integrations/opentelemetry/observe-locks.ts'])(
    'the keyTemplate in %s has a fixed set of results',
    (file) => {
      const [, source = ''] = /(\(key\) => .+?)(?: \}\))?`/.exec(readFileSync(join(ROOT, file), 'utf8')) ?? [];
      const keyTemplate: (key: string) => unknown = runInThisContext(source);
      const keys = ['order:', 'order:', 'wallet:', ''].map((kind) => kind + randomUUID());
      expect(keys.map(keyTemplate)).toEqual(['order', 'order', 'wallet', undefined]);
    },
  );

  it('shows a listener that logs an error when a lock is lost', async () => {
    const backend = new TestingBackend();
    @Module({ imports: [LockModule.forRoot({ backend })], providers: [LockEventsService] })
    class AppModule {}

    await withApplication(AppModule, async (app) => {
      const log = new LogCollector();
      app.useLogger(log);
      await expect(app.get(LockService).run('a', () => backend.revoke('a'))).rejects.toThrow(LockLostError);
      expect(log.errors).toEqual(['Lock a was lost: not-found']);
    });
  });
});
