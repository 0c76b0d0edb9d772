import { describe, expect, it, jest } from '@jest/globals';
import { type CanActivate, Controller, type ExecutionContext, Get, Param, SetMetadata } from '@nestjs/common';
import { LockModule, LockService } from 'nestjs-locked';
import { basicAuth, LockDashboardModule } from 'nestjs-locked/dashboard';
import { MemoryBackend } from 'nestjs-locked/memory';
import { advanceSeconds, freezeTime, LogCollector } from '../../support/apps.js';
import { PLATFORMS, startApp } from './applications.js';

const DAY_MS = 86_400_000;
const Public = () => SetMetadata('isPublic', true);

function logIn(url: string, password: string, headers: Record<string, string> = {}): Promise<Response> {
  return fetch(url, { headers: { authorization: `Basic ${btoa(`ops:${password}`)}`, ...headers } });
}

async function getStatus(...args: Parameters<typeof logIn>): Promise<number> {
  const response = await logIn(...args);
  await response.arrayBuffer();
  return response.status;
}

/** Logs in, and returns the header with which a browser would send the cookie back. */
async function getCookie(url: string, headers?: Record<string, string>): Promise<{ cookie: string }> {
  const [cookie = ''] = (await logIn(url, 'sesame', headers)).headers.getSetCookie();
  return { cookie: cookie.split(';')[0]! };
}

describe.each(Object.keys(PLATFORMS) as (keyof typeof PLATFORMS)[])('access on %s', (platform) => {
  async function startReplica(
    backend: MemoryBackend,
    password = 'sesame',
  ): Promise<{ url: string; log: LogCollector }> {
    const log = new LogCollector();
    const dashboard = LockDashboardModule.forRoot({ guard: basicAuth({ user: 'ops', password }) });
    const { url } = await startApp(
      { imports: [LockModule.forRoot({ backend }), dashboard] },
      { platform, trustProxy: true, prepare: (app) => app.useLogger(log) },
    );
    return { url: `${url}/locks`, log };
  }

  it('checks one guess a second from any address, and lets a known browser in on each replica', async () => {
    freezeTime();
    const backend = new MemoryBackend();
    const [first, second] = [await startReplica(backend), await startReplica(backend)];
    const operator = { ...(await getCookie(first.url)), 'x-forwarded-for': '10.0.0.0' };
    for (const { url } of [first, second]) {
      for (let seconds = 0; seconds < 2; seconds += 1) {
        const guesses = Array.from({ length: 25 }, (_, index) =>
          getStatus(url, `guess${index}`, { 'x-forwarded-for': `10.0.${seconds}.${index}` }),
        );
        expect((await Promise.all(guesses)).filter((status) => status !== 429)).toEqual([401]);
        expect(await getStatus(url, 'sesame', operator)).toBe(200);
        const newcomer = await logIn(url, 'sesame');
        expect([newcomer.status, newcomer.headers.get('retry-after')]).toEqual([429, '1']);
        await advanceSeconds(1);
      }
    }
    // Nest has one logger for all applications of a process, which is that of the last one.
    const warning = expect.stringMatching(/Wrong user name or password .* from 10\.0\.\d\.\d+ via 127\.0\.0\.1/);
    expect(second.log.warnings).toEqual([warning, warning, warning, warning]);
  });

  it('does not take a cookie for the password, and limits the guesses of its owner', async () => {
    freezeTime();
    const { url } = await startReplica(new MemoryBackend());
    const headers = await getCookie(url);
    expect((await fetch(url, { headers })).status).toBe(401);
    expect([await getStatus(url, 'guess', headers), await getStatus(url, 'sesame', headers)]).toEqual([401, 429]);
    expect(await getStatus(url, 'sesame')).toBe(200);
  });

  it('ignores a cookie that is forged, has expired or is for an earlier password', async () => {
    freezeTime();
    const backend = new MemoryBackend();
    const [{ url }, changed] = [await startReplica(backend), await startReplica(backend, 'new')];
    const { cookie } = await getCookie(url);
    // An attacker can make this cookie for each guess, with an application of their own.
    const forged = await getCookie((await startReplica(new MemoryBackend())).url);
    expect([await getStatus(url, 'guess'), await getStatus(changed.url, 'guess')]).toEqual([401, 401]);
    for (const invalid of [forged.cookie, cookie.replace('=', '=1'), cookie.slice(0, -1)])
      expect(await getStatus(url, 'sesame', { cookie: invalid })).toBe(429);
    expect(await getStatus(changed.url, 'new', { cookie })).toBe(429);
    expect(await getCookie(url, { cookie })).toEqual({ cookie: '' });
    jest.setSystemTime(Date.now() + 2 * DAY_MS);
    const renewed = await getCookie(url, { cookie });
    jest.setSystemTime(Date.now() + 6 * DAY_MS);
    expect(await getStatus(url, 'sesame', { cookie })).toBe(429);
    expect(await getStatus(url, 'sesame', { cookie: `a=b; ${cookie}; ${renewed.cookie}` })).toBe(200);
  });

  it('sets a cookie that scripts cannot read, and that stays on HTTPS', async () => {
    const { url } = await startReplica(new MemoryBackend());
    const { headers } = await logIn(url, 'sesame', { 'x-forwarded-proto': 'https' });
    expect(headers.getSetCookie()).toEqual([expect.stringMatching(/; HttpOnly; SameSite=Lax; Secure$/)]);
  });

  it('knows its browsers while the backend is down, and shares its key afterwards', async () => {
    freezeTime();
    const backend = new MemoryBackend();
    const [first, second] = [await startReplica(backend), await startReplica(backend)];
    const read = jest.spyOn(backend.records, 'read').mockRejectedValue(new Error('no connection'));
    const early = await getCookie(first.url);
    expect([await getStatus(first.url, 'guess'), await getStatus(first.url, 'sesame', early)]).toEqual([401, 200]);
    expect(read).toHaveBeenCalledTimes(1);
    read.mockRestore();
    await getCookie(second.url);
    await advanceSeconds(5);
    expect([await getStatus(first.url, 'guess'), await getStatus(second.url, 'guess')]).toEqual([401, 401]);
    expect(await getStatus(second.url, 'sesame', await getCookie(first.url, early))).toBe(200);
  });

  it.each(['getClass', 'getHandler'] as const)('passes a global guard that reads the metadata of %s()', async (get) => {
    const bearerGuard: CanActivate = {
      canActivate: (context: ExecutionContext) => Reflect.getMetadata('isPublic', context[get]()) === true,
    };
    const log = jest.fn();
    const imports = [
      LockModule.forRoot(),
      LockDashboardModule.forRoot({ decorators: [Public()], guard: basicAuth({ user: 'ops', password: 'sesame' }) }),
      LockDashboardModule.forRoot({ path: 'other' }),
    ];
    const { url } = await startApp(
      { imports },
      { platform, prepare: (app) => app.useGlobalGuards(bearerGuard).useLogger({ log, warn: log, error: log }) },
    );
    for (const [method, path] of [
      ['GET', ''],
      ['GET', '/files/page.js'],
      ['POST', '/state'],
      ['POST', '/release'],
    ] as const) {
      // The 401 comes from basicAuth, and the 403 from the global guard.
      expect([path, (await fetch(`${url}/locks${path}`, { method })).status]).toEqual([path, 401]);
      expect([path, (await fetch(`${url}/other${path}`, { method })).status]).toEqual([path, 403]);
    }
    expect(await getStatus(`${url}/locks/files/page.js`, 'sesame')).toBe(200);
    expect(log.mock.calls.filter(([message]) => String(message).includes('decorators: [Public()]'))).toHaveLength(1);
  });

  it('lets a controller return the result of inspect', async () => {
    @Controller('keys')
    class KeysController {
      constructor(private readonly locks: LockService) {}

      @Get(':key')
      inspect(@Param('key') key: string): Promise<object> {
        return this.locks.inspect(key);
      }
    }
    const { app, url } = await startApp(
      { imports: [LockModule.forRoot()], controllers: [KeysController] },
      { platform },
    );
    const { fencingToken } = await app.get(LockService).acquire('a');
    const info: unknown = await (await fetch(`${url}/keys/a`)).json();
    expect(info).toMatchObject({ holders: [{ fencingToken: String(fencingToken) }] });
  });
});

describe('the decorators option', () => {
  const start = (dashboard: ReturnType<typeof LockDashboardModule.forRoot>): Promise<unknown> =>
    startApp({ imports: [LockModule.forRoot(), dashboard] });

  it('needs a guard or insecure in every environment', async () => {
    const decorators = [Public()];
    await expect(start(LockDashboardModule.forRoot({ decorators }))).rejects.toThrow('needs a guard with decorators');
    await expect(start(LockDashboardModule.forRoot({ decorators, insecure: true }))).resolves.toBeDefined();
  });

  it('must be an array next to useFactory', async () => {
    const useFactory = (): object => ({ decorators: [Public()] });
    await expect(start(LockDashboardModule.forRootAsync({ useFactory }))).rejects.toThrow('set decorators next to');
    // @ts-expect-error The option is an array.
    expect(() => LockDashboardModule.forRoot({ decorators: Public() })).toThrow('must be an array of decorators');
  });
});
