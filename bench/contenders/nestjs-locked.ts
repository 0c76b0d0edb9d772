import { randomUUID } from 'node:crypto';
import { context, metrics, trace } from '@opentelemetry/api';
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks';
import { MeterProvider } from '@opentelemetry/sdk-metrics';
import { BasicTracerProvider, NoopSpanProcessor } from '@opentelemetry/sdk-trace-base';
import { PrometheusExporter } from '@opentelemetry/exporter-prometheus';
import type { LockBackend } from 'nestjs-locked/backend';
import { LockManager } from 'nestjs-locked';
import { EtcdBackend } from 'nestjs-locked/etcd';
import { MysqlBackend } from 'nestjs-locked/mysql';
import { PostgresBackend } from 'nestjs-locked/postgres';
import { SqliteBackend } from 'nestjs-locked/sqlite';
import { MemoryBackend } from 'nestjs-locked/memory';
import { observeLocks } from 'nestjs-locked/opentelemetry';
import { RedisBackend } from 'nestjs-locked/redis';
import { ZooKeeperBackend } from 'nestjs-locked/zookeeper';
import { LEASE_MS, type Open, WAIT_TIMEOUT_MS, type Run, toRun } from './contender.js';

/** nestjs-locked on each backend. All of them call `run`, as `@Locked` does. */
export const nestjsLocked = {
  'nestjs-locked': (url) => runOn(redis(url)),
  'its backend alone': (url) => runClaims(redis(url)),
  'nestjs-locked, in memory': () => runOn(new MemoryBackend()),
  'the same, with metrics': () => runObserved(),
  'the same, with metrics and traces': () => {
    trace.setGlobalTracerProvider(new BasicTracerProvider({ spanProcessors: [new NoopSpanProcessor()] }));
    context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
    return runObserved();
  },
  PostgreSQL: (url) => runOn(new PostgresBackend({ url, createTable: true })),
  'PostgreSQL, backend alone': (url) => runClaims(new PostgresBackend({ url, createTable: true })),
  MariaDB: (url) => runOn(new MysqlBackend({ url, createTable: true })),
  'MariaDB, backend alone': (url) => runClaims(new MysqlBackend({ url, createTable: true })),
  SQLite: (file) => runOn(new SqliteBackend({ file })),
  etcd: (url) => runOn(new EtcdBackend({ url })),
  ZooKeeper: (connect) => runOn(new ZooKeeperBackend({ connect })),
} satisfies Record<string, Open>;

/** Returns a function that acquires a lock and keeps it. */
export function holdNestjsLocked(url: string): (key: string) => Promise<unknown> {
  const locks = new LockManager({ backend: redis(url) });
  return (key) => locks.acquire(key);
}

function redis(url: string): RedisBackend {
  // The default of 1 s would make calls fail on a busy machine. A longer timeout costs nothing.
  return new RedisBackend({ url, commandTimeoutMs: 30_000 });
}

function runObserved(): Run {
  // Nothing is exported, because that cost depends on the exporter.
  const reader = new PrometheusExporter({ preventServerStart: true });
  metrics.setGlobalMeterProvider(new MeterProvider({ readers: [reader] }));
  observeLocks();
  return runOn(new MemoryBackend());
}

function runOn(backend: LockBackend): Run {
  const locks = new LockManager({ backend, waitMs: WAIT_TIMEOUT_MS });
  return (key, body) => locks.run(key, body);
}

/** Locks free keys without the core: no waiting callers, time limits, `signal`, renewals or nested calls. */
function runClaims(backend: LockBackend): Run {
  return toRun(async (key) => {
    const claim = backend.claim({ key, id: randomUUID(), maxHolders: 1, leaseMs: LEASE_MS });
    const { held } = await claim.attempt({ enqueue: true });
    if (!held) throw new Error(`${key} is not free`);
    return async () => {
      const withdrawn = claim.withdraw();
      if (backend.flushesReleases !== true) await withdrawn;
    };
  });
}
