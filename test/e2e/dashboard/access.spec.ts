import { describe, expect, it, jest } from '@jest/globals';
import { type CanActivate, Controller, type ExecutionContext, Get, Param, SetMetadata } from '@nestjs/common';
import { LockModule, LockService } from 'nestjs-locked';
import { basicAuth, LockDashboardModule } from 'nestjs-locked/dashboard';
import { advanceSeconds, freezeTime, LogCollector } from '../../support/applications/apps.js';
import { PLATFORMS, startApp } from './applications.js';

const PASSWORD = 'open-sesame-20-chars';
const Public = () => SetMetadata('isPublic', true);

function logIn(url: string, password: string, headers: Record<string, string> = {}): Promise<Response> {
  return fetch(url, { headers: { authorization: `Basic ${btoa(`ops:${password}`)}`, ...headers } });
}

async function getStatus(...args: Parameters<typeof logIn>): Promise<number> {
  const response = await logIn(...args);
  await response.arrayBuffer();
  return response.status;
}

describe.each(Object.keys(PLATFORMS) as (keyof typeof PLATFORMS)[])('access on %s', (platform) => {
  it('logs failed logins at most once a second with their count, and locks nobody out', async () => {
    freezeTime();
    const log = new LogCollector();
    const dashboard = LockDashboardModule.forRoot({ guard: basicAuth({ user: 'ops', password: PASSWORD }) });
    const { url } = await startApp(
      { imports: [LockModule.forRoot(), dashboard] },
      { platform, trustProxy: true, prepare: (app) => app.useLogger(log) },
    );
    const guess = async (...hosts: number[]): Promise<void> => {
      for (const host of hosts)
        expect(await getStatus(`${url}/locks`, 'guess', { 'x-forwarded-for': `10.0.0.${host}` })).toBe(401);
    };
    await guess(1, 2, 3, 4);
    const login = await logIn(`${url}/locks`, PASSWORD);
    expect([login.status, login.headers.getSetCookie()]).toEqual([200, []]);
    await advanceSeconds(0.9);
    expect(log.warnings).toHaveLength(1);
    await advanceSeconds(0.1);
    await guess(5);
    expect(log.warnings).toHaveLength(2);
    await advanceSeconds(5);
    await guess(6);
    const start = '[LockDashboard] Wrong user name or password for the lock dashboard from';
    expect(log.warnings).toEqual([
      `${start} 10.0.0.1 via 127.0.0.1`,
      `${start} 10.0.0.4 via 127.0.0.1 (and 2 more in the last second)`,
      `${start} 10.0.0.5 via 127.0.0.1`,
      `${start} 10.0.0.6 via 127.0.0.1`,
    ]);
  });

  it('shortens a forged address in the log of a failed login', async () => {
    const log = new LogCollector();
    const dashboard = LockDashboardModule.forRoot({ guard: basicAuth({ user: 'ops', password: PASSWORD }) });
    const { url } = await startApp(
      { imports: [LockModule.forRoot(), dashboard] },
      { platform, trustProxy: true, prepare: (app) => app.useLogger(log) },
    );
    await getStatus(`${url}/locks`, 'guess', { 'x-forwarded-for': 'x'.repeat(1_000) });
    expect(log.warnings).toEqual([expect.stringMatching(/ from x{50} via 127/)]);
  });

  it.each(['getClass', 'getHandler'] as const)('passes a global guard that reads the metadata of %s()', async (get) => {
    const bearerGuard: CanActivate = {
      canActivate: (context: ExecutionContext) => Reflect.getMetadata('isPublic', context[get]()) === true,
    };
    const log = jest.fn();
    const imports = [
      LockModule.forRoot(),
      LockDashboardModule.forRoot({ decorators: [Public()], guard: basicAuth({ user: 'ops', password: PASSWORD }) }),
      LockDashboardModule.forRoot({ path: 'other', insecure: true }),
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
    expect(await getStatus(`${url}/locks/files/page.js`, PASSWORD)).toBe(200);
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

  it('must be an array next to useFactory', async () => {
    const useFactory = (): object => ({ decorators: [Public()] });
    await expect(start(LockDashboardModule.forRootAsync({ useFactory }))).rejects.toThrow('set decorators next to');
    // @ts-expect-error The option is an array.
    expect(() => LockDashboardModule.forRoot({ decorators: Public() })).toThrow('must be an array of decorators');
  });
});
