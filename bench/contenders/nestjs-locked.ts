import { NestFactory } from '@nestjs/core';
import { context, metrics, trace } from '@opentelemetry/api';
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks';
import { MeterProvider } from '@opentelemetry/sdk-metrics';
import { BasicTracerProvider, NoopSpanProcessor } from '@opentelemetry/sdk-trace-base';
import { PrometheusExporter } from '@opentelemetry/exporter-prometheus';
import type { LockBackend } from 'nestjs-locked/backend';
import { LockManager } from 'nestjs-locked';
import { SqliteBackend } from 'nestjs-locked/sqlite';
import { MemoryBackend } from 'nestjs-locked/memory';
import { LockTelemetryModule } from 'nestjs-locked/opentelemetry';
import { RedisBackend } from 'nestjs-locked/redis';
import { COMMAND_TIMEOUT_MS, type Open, WAIT_TIMEOUT_MS, type Run } from './contender.js';
import { createBackend } from './create-backend.js';

/** nestjs-locked on each backend. All of them call `run`, as `@Locked` does. */
export const nestjsLocked = {
  'nestjs-locked': async (url) => runOn(await createBackend(url)),
  'minReplicas: 1': (url) => runOn(new RedisBackend({ url, commandTimeoutMs: COMMAND_TIMEOUT_MS, minReplicas: 1 })),
  memory: () => runOn(new MemoryBackend()),
  'memory, with metrics': () => runObserved(),
  'memory, with metrics and traces': () => {
    trace.setGlobalTracerProvider(new BasicTracerProvider({ spanProcessors: [new NoopSpanProcessor()] }));
    context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
    return runObserved();
  },
  SQLite: (file) => runOn(new SqliteBackend({ file })),
} satisfies Record<string, Open>;

/** Returns a function that acquires a lock and keeps it. */
export function holdNestjsLocked(url: string): (key: string) => Promise<unknown> {
  const locks = new LockManager({ backend: redis(url) });
  return (key) => locks.acquire(key);
}

function redis(url: string): RedisBackend {
  return new RedisBackend({ url, commandTimeoutMs: COMMAND_TIMEOUT_MS });
}

async function runObserved(): Promise<Run> {
  // Nothing is exported, because that cost depends on the exporter.
  const reader = new PrometheusExporter({ preventServerStart: true });
  metrics.setGlobalMeterProvider(new MeterProvider({ readers: [reader] }));
  await NestFactory.createApplicationContext(LockTelemetryModule.forRoot(), { logger: false });
  return runOn(new MemoryBackend());
}

function runOn(backend: LockBackend): Run {
  const locks = new LockManager({ backend, waitMs: WAIT_TIMEOUT_MS });
  return (key, body) => locks.run(key, body);
}
