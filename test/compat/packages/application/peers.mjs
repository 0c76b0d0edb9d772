// node peers.mjs <scenario> <argument>: runs a scenario with the installed versions, and prints its result as JSON.
// The decorators are applied by hand, so that the application needs no compiler.
import 'reflect-metadata';
import { mock } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { Controller, Get, Inject, Injectable, Sse } from '@nestjs/common';
import { LazyModuleLoader, NestFactory, REQUEST } from '@nestjs/core';
import { Cron, Interval, ScheduleModule, SchedulerRegistry, Timeout } from '@nestjs/schedule';
import { HealthCheckService, TerminusModule } from '@nestjs/terminus';
import {
  currentTick,
  getLockServiceToken,
  JobScheduler,
  LeaderElection,
  Locked,
  LockModule,
  LockService,
  OnOneInstance,
} from 'nestjs-locked';
import { MongoBackend } from 'nestjs-locked/mongodb';
import { MysqlBackend } from 'nestjs-locked/mysql';
import { PostgresBackend } from 'nestjs-locked/postgres';
import { SqliteBackend } from 'nestjs-locked/sqlite';
import { LockDashboardModule } from 'nestjs-locked/dashboard';
import { MemoryBackend } from 'nestjs-locked/memory';
import { LockTelemetryModule } from 'nestjs-locked/opentelemetry';
import { RedisBackend } from 'nestjs-locked/redis';
import { LockHealthIndicator } from 'nestjs-locked/terminus';
import { createClient } from 'redis';
import { Observable, of } from 'rxjs';
import { createModule, decorate } from './decorate.mjs';

process.env.TZ = 'Europe/Berlin';

const HOUR = 3_600_000;
/** A timeout that a busy machine does not reach. */
const commandTimeoutMs = 60_000;

async function start(metadata, logger = false) {
  const app = await NestFactory.create(createModule(metadata), { logger, abortOnError: false });
  return app.init();
}

async function until(condition) {
  const deadline = performance.now() + 60_000;
  while (!(await condition())) {
    if (performance.now() > deadline) throw new Error(`Not true within a minute: ${condition}`);
    await sleep(10);
  }
}

/** Starts an application with a locked endpoint, a health check and two dashboards, and returns their responses. */
async function http() {
  class Orders {
    async ship() {
      return 'shipped';
    }

    watch() {
      return of({ data: 'shipped' });
    }
  }
  Reflect.defineMetadata('design:returntype', Observable, Orders.prototype, 'watch');
  decorate(Orders, 'watch', Sse('events'), Locked('order', { waitMs: 50 }));
  decorate(Orders, 'ship', Get(), Locked('order', { waitMs: 0 }));
  Controller('orders')(Orders);
  const dashboards = ['/one', '/two'].map((path) => LockDashboardModule.forRoot({ path, insecure: true }));
  const app = await start({
    imports: [LockModule.forRoot(), LockTelemetryModule.forRoot(), TerminusModule, ...dashboards],
    controllers: [Orders],
    providers: [LockHealthIndicator],
  });
  await app.listen(0, '127.0.0.1');
  const url = await app.getUrl();
  const get = async (path) => {
    const response = await fetch(url + path);
    return { status: response.status, retryAfter: response.headers.get('retry-after'), body: await response.text() };
  };
  const indicator = app.get(LockHealthIndicator);
  const checkHealth = () =>
    app
      .get(HealthCheckService)
      .check([() => indicator.pingCheck('locks', { timeoutMs: commandTimeoutMs })])
      .catch((error) => error.getResponse());

  const free = await get('/orders');
  const locked = await app.get(LockService).run('order', () => get('/orders'));
  const events = [await get('/orders/events'), await app.get(LockService).run('order', () => get('/orders/events'))];
  const pages = [(await get('/one')).status, (await get('/two/files/page.js')).status];
  const healthy = await checkHealth();
  await app.get(LockService).drain();
  const closing = await checkHealth();
  await app.close();
  return { free, locked, events, pages, healthy, closing };
}

/** Returns the state of the port and the locks in the shutdown hooks of a provider, for each place of that provider. */
async function shutdown() {
  const observe = async (place) => {
    const seen = {};
    let hasCallEnded = false;
    class Hooks {
      onModuleDestroy() {
        seen.hasCallEndedInFirstHook = hasCallEnded;
      }

      beforeApplicationShutdown() {
        seen.isServingInPause = app.getHttpServer().listening && !locks.isClosed;
      }

      onApplicationShutdown() {
        seen.grantsLocksInLastHook = locks.isClosing && !locks.isClosed;
      }
    }
    const app = await start(place([Hooks]));
    const locks = app.get(LockService);
    await app.listen(0, '127.0.0.1');
    const call = locks.run('job', () => until(() => locks.isClosing).then(() => (hasCallEnded = true)));
    await Promise.all([call, app.close()]);
    return seen;
  };
  const inGlobalModule = (providers) => ({ module: createModule({ providers }), global: true });
  return {
    root: await observe((providers) => ({ imports: [LockModule.forRoot()], providers })),
    ordinary: await observe((providers) => ({ imports: [LockModule.forRoot(), createModule({ providers })] })),
    globalBefore: await observe((providers) => ({ imports: [inGlobalModule(providers), LockModule.forRoot()] })),
    globalAfter: await observe((providers) => ({ imports: [LockModule.forRoot(), inGlobalModule(providers)] })),
    globalNested: await observe((providers) => ({
      imports: [createModule({ imports: [inGlobalModule(providers)] }), LockModule.forRoot()],
    })),
  };
}

/** Returns for each of the comma-separated kinds of leaders whether they lead, and how many warnings name their class. */
async function leaders(kinds) {
  const observe = async (kind) => {
    const warnings = [];
    let leads = false;
    class AuditLog {
      name = 'audit';
    }
    class Sender {
      onLeadershipAcquired() {
        leads = true;
      }
    }
    class SpecialSender extends Sender {
      onApplicationBootstrap() {}
    }
    if (kind === 'requestScoped') Inject(REQUEST)(AuditLog, undefined, 0);
    Inject(AuditLog)(Sender, undefined, 0);
    LeaderElection('sender')(Sender);
    const providers = [AuditLog, kind === 'subclass' ? SpecialSender : Sender];
    for (const provider of providers) Injectable()(provider);
    const logger = { log() {}, error() {}, warn: (text) => text.includes('Sender') && warnings.push(text) };
    const app = await start({ imports: [LockModule.forRoot()], providers: kind === 'lazy' ? [] : providers }, logger);
    if (kind === 'lazy') await app.get(LazyModuleLoader).load(() => createModule({ providers }));
    await until(() => leads || warnings.length > 0);
    await app.close();
    return { leads, warnings: warnings.length };
  };
  const results = {};
  for (const kind of kinds.split(',')) results[kind] = await observe(kind);
  return results;
}

/** Loads a lazy module that imports the module with LockModule again, and returns what became of the backends. */
async function lazyModule() {
  const seen = { created: 0, closed: 0 };
  const useFactory = () => {
    seen.created += 1;
    return { backend: Object.assign(new MemoryBackend(), { close: async () => void (seen.closed += 1) }) };
  };
  class Reports {
    constructor(locks) {
      this.locks = locks;
    }
  }
  Inject(LockService)(Reports, undefined, 0);
  class Hooks {
    onModuleDestroy() {
      seen.isClosingInFirstHook = locks.isClosing;
    }
  }
  const shared = createModule({ imports: [LockModule.forRootAsync({ useFactory })], exports: [LockModule] });
  const app = await start({ imports: [shared], providers: [Hooks] });
  const locks = app.get(LockService);
  await app.listen(0, '127.0.0.1');
  const lazy = await app.get(LazyModuleLoader).load(() => createModule({ imports: [shared], providers: [Reports] }));
  seen.hasSameService = lazy.get(Reports).locks === locks;
  await app.close();
  return seen;
}

/** Returns whether each of two LockModules has its own backend, although a bigint in it cannot be serialized. */
async function twoModules() {
  const backends = { first: new MemoryBackend(), second: new MemoryBackend() };
  const imports = Object.entries(backends).map(([name, backend]) =>
    LockModule.forRoot({ name, backend: Object.assign(backend, { id: 1n }) }),
  );
  const app = await start({ imports });
  const own = Object.entries(backends).map(([name, backend]) => app.get(getLockServiceToken(name)).backend === backend);
  await app.close();
  return own;
}

/** Starts a replica with one job, which adds its ticks to `ticks`. */
function startReplica(schedule, options, backend, ticks) {
  class Jobs {
    async report() {
      ticks.push(currentTick()?.toISOString() ?? 'no tick');
    }
  }
  decorate(Jobs, 'report', schedule, OnOneInstance(options));
  return start({ imports: [LockModule.forRoot({ backend }), ScheduleModule.forRoot()], providers: [Jobs] });
}

/** Returns the ticks of several jobs. It needs frozen-date.mjs, so that a slow start cannot miss a tick. */
async function jobs(url) {
  const prefix = `jobs-${process.pid}`;
  const connect = () => new RedisBackend({ url, prefix, commandTimeoutMs, onWarning: () => undefined });

  const runTick = async (key, schedule, due) => {
    const ticks = [];
    mock.timers.setTime(Date.parse(due) - 1_000);
    const app = await startReplica(schedule, { key }, connect(), ticks);
    mock.timers.setTime(Date.parse(due) + 5);
    await until(() => ticks.length > 0);
    // A call of the application runs, and is not a tick.
    for (const job of app.get(SchedulerRegistry).getCronJobs().values()) await job.fireOnTick();
    await until(() => ticks.length > 1);
    await app.close();
    return ticks;
  };

  const catchUp = async (key, due) => {
    const ticks = [];
    const startAt = (time) => {
      mock.timers.setTime(time);
      return startReplica(Cron('0 7 * * *'), { key, catchUpMs: 12 * HOUR }, connect(), ticks);
    };
    const before = await startAt(Date.parse(due) - HOUR);
    await until(() => before.get(LockService).backend.records.read(`job/${key}`));
    await before.close();
    const after = await startAt(Date.parse(due) + HOUR);
    await until(() => ticks.length > 0);
    await after.close();
    return ticks;
  };

  const runTimer = async (key, schedule, now) => {
    const ticks = [];
    mock.timers.setTime(Date.parse(now));
    const app = await startReplica(schedule, { key }, connect(), ticks);
    await until(() => ticks.length > 0);
    await app.close();
    return ticks;
  };

  const runSetJob = async (name, options, due) => {
    const ticks = [];
    mock.timers.setTime(Date.parse(due) - 1_000);
    const app = await start({ imports: [LockModule.forRoot({ backend: connect() })] });
    await app.get(JobScheduler).set(name, options, () => ticks.push(currentTick().toISOString()));
    await until(() => app.get(LockService).backend.records.read(`job/${name}`));
    mock.timers.setTime(Date.parse(due) + 5);
    await until(() => ticks.length > 0);
    await app.close();
    return ticks;
  };

  return {
    set: await runSetJob('set', { cron: '0 7 * * *', timeZone: 'Asia/Kolkata' }, '2030-01-15T01:30:00Z'),
    local: await runTick('local', Cron('0 7 * * *'), '2030-01-15T06:00:00Z'),
    offset: await runTick('offset', Cron('0 7 * * *', { utcOffset: 90 }), '2030-01-15T05:30:00Z'),
    skippedHour: await runTick('skipped', Cron('30 2 * * *'), '2030-03-31T01:00:00Z'),
    caughtUp: await catchUp('missed', '2030-07-15T05:00:00Z'),
    interval: await runTimer('interval', Interval(100), '2030-08-01T00:00:00Z'),
    timeout: await runTimer('timeout', Timeout(0), '2030-08-01T00:00:00Z'),
  };
}

/** Starts an application with a cron job, and returns the error of the start. */
async function startJob() {
  const started = startReplica(Cron('0 7 * * *'), {}, new MemoryBackend(), []);
  return started.then(() => 'started', describeError);
}

function describeError({ name, message }) {
  return `${name}: ${message}`;
}

/** Returns whether a lock of one application excludes another one, which gets it after the release. */
async function contend(connect) {
  const apps = [];
  try {
    for (const backend of [connect(), connect()])
      apps.push(await start({ imports: [LockModule.forRoot({ backend })] }));
    const [first, second] = apps.map((app) => app.get(LockService));
    const key = `key-${process.pid}`;
    const options = { leaseMs: 60_000, waitMs: 60_000 };
    const lock = await first.acquire(key, options);
    if ((await second.tryAcquire(key)) !== null) return 'does not exclude';
    const waiting = second.run(key, options, () => 'excludes');
    await lock.release();
    return await waiting;
  } catch (error) {
    return describeError(error);
  } finally {
    await Promise.all(apps.map((app) => app.close()));
  }
}

async function clients(urls) {
  const { redis, postgres, mysql, mongodb } = JSON.parse(urls);
  const onRedis = { commandTimeoutMs, onWarning: () => undefined };
  const onSql = { commandTimeoutMs, createTable: true };
  return {
    ioredis: await contend(() => new RedisBackend({ url: redis, ...onRedis })),
    redis: await contend(() => new RedisBackend({ client: createClient({ url: redis }), ...onRedis })),
    pg: await contend(() => new PostgresBackend({ url: postgres, ...onSql })),
    mysql2: await contend(() => new MysqlBackend({ url: mysql, ...onSql })),
    mongodb: await contend(() => new MongoBackend({ url: mongodb, commandTimeoutMs })),
  };
}

/** Hides `node:sqlite`, so that the store loads better-sqlite3. */
function sqlite() {
  const { getBuiltinModule } = process;
  process.getBuiltinModule = (name) => (name === 'node:sqlite' ? undefined : getBuiltinModule(name));
  return contend(() => new SqliteBackend({ file: 'locks.sqlite' }));
}

const [scenario, argument] = process.argv.slice(2);
const scenarios = { http, shutdown, leaders, lazyModule, twoModules, jobs, startJob, clients, sqlite };
const result = await scenarios[scenario](argument);
// The process exits by itself only if its start has succeeded: a failed start leaves the timers of its jobs.
process.stdout.write(JSON.stringify(result), () => scenario === 'startJob' && process.exit());
