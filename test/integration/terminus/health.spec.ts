import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { Controller, Get } from '@nestjs/common';
import { HealthCheck, HealthCheckService, TerminusModule } from '@nestjs/terminus';
import { type LockBackend } from 'nestjs-locked/backend';
import { LockConfigError, LockModule, LockService } from 'nestjs-locked';
import { MemoryBackend } from 'nestjs-locked/memory';
import { LockTelemetryModule } from 'nestjs-locked/opentelemetry';
import { RedisBackend } from 'nestjs-locked/redis';
import { LockHealthIndicator } from 'nestjs-locked/terminus';
import { LogCollector, startHttpApp, startApp } from '../../support/applications/apps.js';
import { Telemetry } from '../../support/applications/telemetry.js';
import { injectAlways } from '../../support/conformance/fault-plan.js';
import { FaultyBackend } from '../../support/conformance/faulty.backend.js';
import { type RedisServer, startRedisServer } from '../../support/servers/redis-server.js';
import { until } from '../../support/time/until.js';

const TIMEOUT_MS = 500;
const KEY = 'nestjs-locked.health';

@Controller('health')
class HealthController {
  constructor(
    private readonly health: HealthCheckService,
    private readonly locks: LockHealthIndicator,
  ) {}

  @Get()
  @HealthCheck()
  check() {
    return this.health.check([() => this.locks.pingCheck('locks', { timeoutMs: TIMEOUT_MS })]);
  }
}

const application = (backend: LockBackend) => ({
  imports: [LockModule.forRoot({ backend }), TerminusModule.forRoot({ logger: false })],
  controllers: [HealthController],
  providers: [LockHealthIndicator],
});

describe('LockHealthIndicator', () => {
  it('reports up with the latency of a lock, and leaves no claim in the queue', async () => {
    const backend = new FaultyBackend(new MemoryBackend());
    const get = await startHttpApp(application(backend));
    const response = await get('/health');
    const up = { status: 'up', backend: 'memory', latencyMs: expect.any(Number) };
    expect([response.status, await response.json()]).toEqual([
      200,
      { status: 'ok', info: { locks: up }, error: {}, details: { locks: up } },
    ]);
    expect([backend.countCalls('attempt'), backend.countCalls('withdraw')]).toEqual([1, 1]);
    expect(await backend.inspect(KEY)).toEqual([]);
  });

  it('sends a request to the backend each time, even while other probes hold the key', async () => {
    const backend = new FaultyBackend(new MemoryBackend());
    const app = await startApp(application(backend));
    const probe = await app.get(LockService).acquire(KEY, { mode: { limit: 2 ** 31 - 1 } });
    const pings = await Promise.all([1, 2, 3].map(() => app.get(LockHealthIndicator).pingCheck('locks')));
    expect(pings.map(({ locks }) => locks.status)).toEqual(['up', 'up', 'up']);
    expect(backend.countCalls('attempt')).toBe(4);
    await probe.release();
  });

  it('reports up if another process holds the key exclusively, because the backend answered', async () => {
    const backend = new MemoryBackend();
    const [app, other] = [await startApp(application(backend)), await startApp(application(backend))];
    const lock = await other.get(LockService).acquire(KEY);
    expect(await app.get(LockHealthIndicator).pingCheck('locks')).toMatchObject({ locks: { status: 'up' } });
    await lock.release();
  });

  it('counts a check that gets no response as a failure of the backend, which an alert can see', async () => {
    const telemetry = new Telemetry();
    try {
      const { imports, providers } = application(
        new FaultyBackend(new MemoryBackend(), { plan: injectAlways('attempt', 'hang') }),
      );
      const app = await startApp({ imports: [...imports, LockTelemetryModule.forRoot()], providers });
      await app.get(LockHealthIndicator).pingCheck('locks', { timeoutMs: 1 });
      await until('the check is counted', async () => (await telemetry.total('lock.not_acquired')) === 1);
      expect(await telemetry.total('lock.not_acquired', { 'error.type': 'backend' })).toBe(1);
    } finally {
      await telemetry.stop();
    }
  });

  it.each(['attempt', 'withdraw'] as const)(
    'reports down after timeoutMs if %s hangs, and up again afterwards',
    async (method) => {
      const backend = new FaultyBackend(new MemoryBackend(), { plan: injectAlways(method, 'hang') });
      const log = new LogCollector();
      const app = await startApp(application(backend), log);
      const sentAt = performance.now();
      const { locks } = await app.get(LockHealthIndicator).pingCheck('locks', { timeoutMs: TIMEOUT_MS });
      const tookMs = performance.now() - sentAt;
      expect(locks).toEqual({ status: 'down', backend: 'memory', message: `no response within ${TIMEOUT_MS} ms` });
      expect(tookMs).toBeGreaterThan(TIMEOUT_MS - 5);
      expect(tookMs).toBeLessThan(TIMEOUT_MS + 10_000);
      expect(log.warnings).toEqual([
        `[LockHealthIndicator] Health check 'locks' failed: no response within ${TIMEOUT_MS} ms`,
      ]);

      backend.plan = () => undefined;
      await until('the indicator reports up again', async () => {
        const { locks } = await app.get(LockHealthIndicator).pingCheck('locks');
        return locks.status === 'up';
      });
    },
  );

  it.each([
    { what: 'fails', verify: () => Promise.reject(new Error('a node is down')) },
    { what: 'hangs', verify: () => new Promise<void>(() => undefined) },
  ])('reports up with the known warnings if the check of the settings $what', async ({ verify }) => {
    const app = await startApp(application(Object.assign(new MemoryBackend(), { warnings: ['unsafe'], verify })));
    const { locks } = await app.get(LockHealthIndicator).pingCheck('locks', { timeoutMs: 20 });
    expect(locks).toMatchObject({ status: 'up', warnings: ['unsafe'] });
  });

  it('reports down after the lock service has closed', async () => {
    const app = await startApp(application(new MemoryBackend()));
    const indicator = app.get(LockHealthIndicator);
    await app.get(LockService).close();
    expect(await indicator.pingCheck('locks')).toMatchObject({ locks: { status: 'down' } });
  });

  it('reports down as soon as the application begins to close, although it still grants locks', async () => {
    const app = await startApp(application(new MemoryBackend()));
    const [indicator, locks] = [app.get(LockHealthIndicator), app.get(LockService)];
    let end = (): void => undefined;
    const running = locks.run('a', () => new Promise<void>((resolve) => (end = resolve)));
    const closing = app.close();
    await until('the locks drain', () => locks.isClosing);
    const down = { status: 'down', backend: 'memory', message: 'the application is closing' };
    expect(await indicator.pingCheck('locks')).toEqual({ locks: down });
    expect(await locks.run('b', () => 'served')).toBe('served');
    end();
    await running;
    await closing;
  });

  it('checks the named service, even if that service is not global', async () => {
    const named = new FaultyBackend(new MemoryBackend());
    const app = await startApp({
      ...application(new MemoryBackend()),
      imports: [
        ...application(new MemoryBackend()).imports,
        LockModule.forRoot({ name: 'reports', backend: named, isGlobal: false }),
      ],
    });
    const indicator = app.get(LockHealthIndicator);
    await indicator.pingCheck('locks', { service: 'reports' });
    expect(named.countCalls('attempt')).toBe(1);
    await expect(indicator.pingCheck('locks', { service: 'stock' })).rejects.toThrow(
      "no lock service 'stock'. Import LockModule.forRoot({ name: 'stock', … })",
    );
  });

  it.each([0, -1, Infinity, NaN, '1000' as never])('rejects %p as timeoutMs', async (timeoutMs) => {
    const app = await startApp(application(new MemoryBackend()));
    await expect(app.get(LockHealthIndicator).pingCheck('locks', { timeoutMs })).rejects.toThrow(LockConfigError);
  });
});

describe('LockHealthIndicator on Redis', () => {
  let redis: RedisServer;
  afterEach(() => redis.stop());

  it('reports down while Redis is paused or stopped, without naming the server, and up again afterwards', async () => {
    redis = await startRedisServer();
    const log = new LogCollector();
    const get = await startHttpApp(application(new RedisBackend({ url: redis.url })), log);
    const health = async () => {
      const sentAt = performance.now();
      const response = await get('/health');
      expect(performance.now() - sentAt).toBeLessThan(TIMEOUT_MS + 10_000);
      return { status: response.status, text: await response.text() };
    };
    await until('the indicator reports up', async () => (await health()).status === 200);

    redis.pause();
    expect((await health()).status).toBe(503);
    redis.resume();
    await until('the indicator reports up again', async () => (await health()).status === 200);

    await redis.kill();
    const down = await health();
    expect([down.status, JSON.parse(down.text).error.locks]).toEqual([
      503,
      { status: 'down', backend: 'redis', message: expect.any(String) },
    ]);
    expect(down.text).not.toContain(String(redis.port));
    expect(log.warnings.length).toBeGreaterThan(1);

    await redis.restart();
    await until('the indicator reports up again', async () => (await health()).status === 200);
  });

  it('reports down if Redis answers reads and rejects writes', async () => {
    redis = await startRedisServer();
    const app = await startApp(application(new RedisBackend({ url: redis.url, commandTimeoutMs: 30_000 })));
    const { locks: up } = await app.get(LockHealthIndicator).pingCheck('locks', { timeoutMs: 60_000 });
    expect(up.status).toBe('up');
    await redis.admin.config('SET', 'maxmemory', '1');
    await expect(app.get(LockService).inspect('a')).resolves.toMatchObject({ holders: [] });
    const { locks } = await app.get(LockHealthIndicator).pingCheck('locks', { timeoutMs: 2_000 });
    expect(locks.status).toBe('down');
    await redis.admin.config('SET', 'maxmemory', '0');
  });

  it('checks the server again while there are warnings, and no longer', async () => {
    redis = await startRedisServer();
    const backend = new RedisBackend({ url: redis.url, commandTimeoutMs: 30_000 });
    const indicator = (await startApp(application(backend))).get(LockHealthIndicator);
    const getWarnings = async () => (await indicator.pingCheck('locks', { timeoutMs: 60_000 })).locks['warnings'];
    await backend.verify();
    const verify = jest.spyOn(backend, 'verify');
    expect(await getWarnings()).toHaveLength(1);
    await redis.admin.config('SET', 'appendonly', 'yes');
    expect([await getWarnings(), await getWarnings()]).toStrictEqual([undefined, undefined]);
    expect(verify).toHaveBeenCalledTimes(2);
  });

  it('reports the warnings of the backend', async () => {
    redis = await startRedisServer({
      config: { appendonly: 'yes', maxmemory: '100mb', 'maxmemory-policy': 'allkeys-lru' },
    });
    const warned: string[] = [];
    const backend = new RedisBackend({ url: redis.url, onWarning: (warning) => warned.push(warning) });
    const app = await startApp(application(backend));
    const { locks } = await until('the backend has warned', async () => {
      const result = await app.get(LockHealthIndicator).pingCheck('locks');
      return warned.length > 0 && result.locks.status === 'up' && result;
    });
    expect(locks).toMatchObject({ status: 'up', warnings: [expect.stringContaining('allkeys-lru')] });
    expect(locks['warnings']).toEqual(warned);
  });
});
