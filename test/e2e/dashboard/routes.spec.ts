import { once } from 'node:events';
import { type IncomingMessage, type OutgoingHttpHeaders, request } from 'node:http';
import { describe, expect, it } from '@jest/globals';
import {
  type CanActivate,
  type ExecutionContext,
  Inject,
  Injectable,
  Module,
  Scope,
  VersioningType,
} from '@nestjs/common';
import { REQUEST } from '@nestjs/core';
import type { NestExpressApplication } from '@nestjs/platform-express';
import { Test } from '@nestjs/testing';
import { LockConfigError, LockModule, LockService } from 'nestjs-locked';
import { basicAuth, type BasicAuthOptions, LockDashboardModule } from 'nestjs-locked/dashboard';
import { MemoryBackend } from 'nestjs-locked/memory';
import { closeApp, LogCollector, advanceSeconds, freezeTime } from '../../support/applications/apps.js';
import { until } from '../../support/time/until.js';
import { PLATFORMS, startApp } from './applications.js';
import { HangingBackend } from './hanging.backend.js';

@Injectable()
class Words {
  readonly secret = 'open-sesame-20-chars';
}

@Module({ providers: [Words], exports: [Words] })
class WordsModule {}

@Injectable()
class SecretGuard implements CanActivate {
  constructor(private readonly words: Words) {}

  canActivate(context: ExecutionContext): boolean {
    const { headers } = context.switchToHttp().getRequest<{ headers: Record<string, string> }>();
    return headers['x-secret'] === this.words.secret;
  }
}

const denyAll: CanActivate = { canActivate: () => false };
const RELEASE = { service: 'default', key: 'a', claim: '0' };

/** Returns all URLs that the page loads, its own included. */
async function addressesOf(page: string): Promise<string[]> {
  const html = await (await fetch(page, { headers: { 'x-secret': 'open-sesame-20-chars' } })).text();
  const linked = [...html.matchAll(/(?:href|src)="([^"]+)"/g)].map(([, link]) => new URL(link!, page).href);
  return [page, ...linked];
}

/** Sends a request as the page does. A header that is undefined is left out. */
function post(
  address: string,
  body: unknown = RELEASE,
  headers: Record<string, string | undefined> = {},
): Promise<Response> {
  const all = { 'content-type': 'application/json', 'sec-fetch-site': 'same-origin', ...headers };
  const sent = Object.entries(all).filter((header): header is [string, string] => header[1] !== undefined);
  return fetch(address, { method: 'POST', headers: sent, body: JSON.stringify(body) });
}

/** Sends a GET request with any `Host`, which `fetch` does not allow. */
async function get(url: string, headers: OutgoingHttpHeaders): Promise<[status: number, body: string]> {
  const [response] = (await once(request(url, { headers }).end(), 'response')) as [IncomingMessage];
  return [response.statusCode!, (await response.toArray()).join('')];
}

it.each(['raw', 'text'] as const)('the filter works behind a %s body parser', async (parser) => {
  const imports = [LockModule.forRoot(), LockDashboardModule.forRoot({ insecure: true })];
  const prepare = (app: unknown) => (app as NestExpressApplication).useBodyParser(parser, { type: '*/*' });
  const { app, url } = await startApp({ imports }, { bodyParser: false, prepare });
  await app.get(LockService).acquire(['a', 'b']);
  const response = await post(`${url}/locks/state`, { prefix: 'a' });
  expect(await response.json()).toMatchObject({ state: { keys: { rows: [{ key: 'a' }] } } });
});

describe.each(Object.keys(PLATFORMS) as (keyof typeof PLATFORMS)[])('the page on %s', (platform) => {
  it('filters, selects and frees a key in an application without a body parser', async () => {
    const imports = [LockModule.forRoot(), LockDashboardModule.forRoot({ insecure: true })];
    const { app, url } = await startApp({ imports }, { platform, bodyParser: false });
    const locks = app.get(LockService);
    await locks.acquire(['a', 'b']);
    const state = { keys: { rows: [{ key: 'a' }] }, queue: { key: 'a' } };
    expect(await (await post(`${url}/locks/state`, { prefix: 'a', key: 'a' })).json()).toMatchObject({ state });
    const claim = (await locks.inspect('a')).holders[0]?.claim;
    expect(await (await post(`${url}/locks/release`, { ...RELEASE, claim })).json()).toEqual({ released: true });
    const { status } = await post(`${url}/locks/state`, { prefix: 'a'.repeat(20_000) });
    expect(status).toBe(platform === 'Express' ? 400 : 200);
  });

  it('loads all files from below its path, and blocks others with its content security policy', async () => {
    const { url } = await startApp(
      { imports: [LockModule.forRoot(), LockDashboardModule.forRoot({ insecure: true })] },
      { platform },
    );
    const addresses = await addressesOf(`${url}/locks`);
    expect(addresses.length).toBe(4);
    for (const address of addresses) {
      const { status, headers, body } = await fetch(address);
      await body?.cancel();
      expect([address, status]).toEqual([address, 200]);
      expect(headers.get('content-security-policy')).toMatch(
        /^default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; /,
      );
      expect(headers.get('content-security-policy')).toContain(`frame-ancestors 'none'`);
      expect(headers.get('x-content-type-options')).toBe('nosniff');
    }
    const html = await (await fetch(`${url}/locks`)).text();
    expect(html).not.toMatch(/<script(?! type="module" src="locks\/files\/)|style=| on[a-z]+=|https?:/);
    expect((await fetch(`${url}/locks/files/..%2f..%2findex.js`)).status).toBe(404);
  });

  it('works with a global prefix, a custom path and API versioning', async () => {
    const { url } = await startApp(
      { imports: [LockModule.forRoot(), LockDashboardModule.forRoot({ path: 'ops/locks', insecure: true })] },
      {
        platform,
        prepare: (app) => {
          app.setGlobalPrefix('api');
          app.enableVersioning({ type: VersioningType.URI, defaultVersion: '1' });
        },
      },
    );
    for (const address of await addressesOf(`${url}/api/ops/locks`)) {
      const { status, body } = await fetch(address);
      await body?.cancel();
      expect([address, status]).toEqual([address, 200]);
    }
  });

  it('applies the guard to all its routes', async () => {
    const dashboard = LockDashboardModule.forRoot({ guard: SecretGuard, imports: [WordsModule] });
    const { app, url } = await startApp({ imports: [LockModule.forRoot(), dashboard] }, { platform });
    const lock = await app.get(LockService).acquire('a');
    for (const address of [...(await addressesOf(`${url}/locks`)), `${url}/locks/files/no-such-file.js`]) {
      expect([address, (await fetch(address)).status]).toEqual([address, 403]);
    }
    expect((await post(`${url}/locks/state`)).status).toBe(403);
    expect((await post(`${url}/locks/state`, {}, { 'x-secret': 'open-sesame-20-chars' })).status).toBe(200);
    const { holders } = await app.get(LockService).inspect('a');
    const request = { ...RELEASE, claim: holders[0]!.claim };
    expect((await post(`${url}/locks/release`, request)).status).toBe(403);
    expect(lock.held).toBe(true);
    const allowed = await post(`${url}/locks/release`, request, { 'x-secret': 'open-sesame-20-chars' });
    expect([allowed.status, await allowed.json()]).toEqual([200, { released: true }]);
    await until('the lock is lost', () => !lock.held);
  });

  it('lets a test override the guard, and accepts a request-scoped one', async () => {
    @Injectable({ scope: Scope.REQUEST })
    class ScopedGuard extends SecretGuard {
      constructor(
        words: Words,
        @Inject(REQUEST) private readonly request: object,
      ) {
        super(words);
      }

      override canActivate(context: ExecutionContext): boolean {
        return this.request !== undefined && super.canActivate(context);
      }
    }
    const imports = [LockModule.forRoot(), LockDashboardModule.forRoot({ guard: ScopedGuard, imports: [WordsModule] })];
    const { url } = await startApp({ imports }, { platform });
    expect((await fetch(`${url}/locks`)).status).toBe(403);
    expect((await fetch(`${url}/locks`, { headers: { 'x-secret': 'open-sesame-20-chars' } })).status).toBe(200);

    const module = await Test.createTestingModule({ imports })
      .overrideGuard(ScopedGuard)
      .useValue({ canActivate: () => true })
      .compile();
    const app = module.createNestApplication(PLATFORMS[platform](true));
    await app.listen(0, '127.0.0.1');
    expect((await fetch(`${await app.getUrl()}/locks`)).status).toBe(200);
    await closeApp(app);
  });

  it('accepts an instance as its guard', async () => {
    const { url } = await startApp(
      { imports: [LockModule.forRoot(), LockDashboardModule.forRoot({ guard: denyAll })] },
      { platform },
    );
    expect((await fetch(`${url}/locks`)).status).toBe(403);
  });

  it('asks for the password of basicAuth', async () => {
    const log = new LogCollector();
    const password = 'pässword:with-a-colon';
    const dashboard = LockDashboardModule.forRoot({ guard: basicAuth({ user: 'ops', password }) });
    const { url } = await startApp(
      { imports: [LockModule.forRoot(), dashboard] },
      { platform, prepare: (application) => application.useLogger(log) },
    );
    const open = async (credentials?: string): Promise<Response> => {
      const authorization = `Basic ${Buffer.from(credentials ?? '').toString('base64')}`;
      return fetch(`${url}/locks`, { headers: credentials === undefined ? {} : { authorization } });
    };
    freezeTime();
    const anonymous = await open();
    expect([anonymous.status, anonymous.headers.get('www-authenticate')]).toEqual([
      401,
      'Basic realm="Locks", charset="UTF-8"',
    ]);
    expect((await open(`ops:${password}`)).status).toBe(200);
    for (const wrong of ['ops:', 'ops:pässword', `root:${password}`])
      expect([wrong, (await open(wrong)).status]).toEqual([wrong, 401]);
    // A browser sends no credentials at first, which is not a failed login.
    await advanceSeconds(1);
    expect(log.warnings).toEqual([expect.stringContaining('Wrong user name'), expect.stringContaining('and 1 more')]);
  });

  it('rejects a host name that it does not know, and says what to set', async () => {
    const dashboard = LockDashboardModule.forRoot({ hosts: ['Shop.example.com'], insecure: true });
    const { url } = await startApp({ imports: [LockModule.forRoot(), dashboard] }, { platform });
    const answerFor = (host: string): Promise<[number, string]> => get(`${url}/locks`, { host });
    for (const host of ['localhost:1', 'shop.localhost', '127.0.0.1', '[::1]:3000', 'shop.example.com:8443']) {
      expect([host, (await answerFor(host))[0]]).toEqual([host, 200]);
    }
    const [status, body] = await answerFor('evil.example.net');
    expect(status).toBe(403);
    expect(JSON.parse(body).message).toBe(
      'The lock dashboard does not know the host "evil.example.net". If it is a name of your application, add it to the ' +
        'options of LockDashboardModule: hosts: ["evil.example.net"]',
    );
    for (const host of ['localhost.example.net', '127.0.0.1.example.net']) {
      expect([host, (await answerFor(host))[0]]).toEqual([host, 403]);
    }
  });

  it('reads no queue without a viewer', async () => {
    freezeTime();
    const backend = new HangingBackend();
    const { url } = await startApp(
      { imports: [LockModule.forRoot({ backend }), LockDashboardModule.forRoot({ insecure: true })] },
      { platform },
    );
    expect((await fetch(`${url}/locks`, { method: 'HEAD' })).status).toBe(200);
    await Promise.all(Array.from({ length: 40 }, () => post(`${url}/locks/state`, {})));
    expect(backend.calls.list).toBe(1);
    await advanceSeconds(60);
    expect(backend.calls.list).toBe(1);
  });

  it.each([
    ['from another site', { 'sec-fetch-site': 'cross-site' }],
    ['from another origin of the same site', { 'sec-fetch-site': 'same-site' }],
    ['from an address that the user typed', { 'sec-fetch-site': 'none' }],
    ['without sec-fetch-site and origin', { 'sec-fetch-site': undefined }],
    ['from another origin, without sec-fetch-site', { 'sec-fetch-site': undefined, origin: 'http://elsewhere.test' }],
    ['from a hidden origin', { 'sec-fetch-site': undefined, origin: 'null' }],
    ['from a form', { 'content-type': 'application/x-www-form-urlencoded' }],
    ['from a form that sends plain text', { 'content-type': 'text/plain; a=application/json' }],
  ])('shows and frees nothing for a request %s, even if the application allows all origins', async (_name, headers) => {
    const { app, url } = await startApp(
      { imports: [LockModule.forRoot(), LockDashboardModule.forRoot({ insecure: true })] },
      { platform, prepare: (application) => application.enableCors({ origin: true, credentials: true }) },
    );
    const lock = await app.get(LockService).acquire('secret:1');
    const { holders } = await app.get(LockService).inspect('secret:1');
    const request = { service: 'default', key: 'secret:1', claim: holders[0]!.claim };
    for (const path of ['state', 'release']) {
      const answer = await post(`${url}/locks/${path}`, request, headers);
      expect(await answer.text()).not.toContain('secret');
      // The framework itself may reject an unknown content type with 415.
      expect('content-type' in headers ? [403, 415] : [403]).toContain(answer.status);
    }
    expect(lock.held).toBe(true);
    expect((await app.get(LockService).inspect('secret:1')).holders).toHaveLength(1);
  });

  it('accepts a release from its own origin, without sec-fetch-site', async () => {
    const { app, url } = await startApp(
      { imports: [LockModule.forRoot(), LockDashboardModule.forRoot({ insecure: true })] },
      { platform },
    );
    await app.get(LockService).acquire('a');
    const { holders } = await app.get(LockService).inspect('a');
    const headers = { 'sec-fetch-site': undefined, origin: url };
    const answer = await post(`${url}/locks/release`, { ...RELEASE, claim: holders[0]!.claim }, headers);
    expect([answer.status, await answer.json()]).toEqual([200, { released: true }]);
  });

  it('logs who has freed a key, and who held it', async () => {
    const log = new LogCollector();
    const guard: CanActivate = {
      canActivate: (context) =>
        Object.assign(context.switchToHttp().getRequest(), { user: { email: 'ann@shop.test' } }),
    };
    const { app, url } = await startApp(
      { imports: [LockModule.forRoot({ application: 'shop' }), LockDashboardModule.forRoot({ guard })] },
      { platform, prepare: (application) => application.useLogger(log) },
    );
    await app.get(LockService).acquire('a', { operation: 'Orders.ship' });
    const { holders } = await app.get(LockService).inspect('a');
    const { claim } = holders[0]!;
    await post(`${url}/locks/release`, { ...RELEASE, claim });
    const start = '[LockDashboard] Lock "a" of service default: "ann@shop.test" at ';
    const lines = log.warnings.filter((line) => line.startsWith('[LockDashboard]'));
    expect(lines).toEqual([expect.stringContaining(start)]);
    expect(lines[0]).toContain(`was claim ${claim} of {"application":"shop",`);
    expect(lines[0]).toContain(`"pid":${process.pid},"operation":"Orders.ship"`);
  });

  it('reports a release without effect, and explains an invalid one', async () => {
    const { url } = await startApp(
      { imports: [LockModule.forRoot(), LockDashboardModule.forRoot({ insecure: true })] },
      { platform },
    );
    const answers = async (body: unknown): Promise<unknown[]> => {
      const answer = await post(`${url}/locks/release`, body);
      return [answer.status, await answer.json()];
    };
    expect(await answers(RELEASE)).toEqual([200, { released: false }]);
    expect(await answers({ ...RELEASE, service: 'other' })).toEqual([404, { message: expect.anything() }]);
    expect(await answers({ ...RELEASE, key: '' })).toEqual([400, { message: expect.anything() }]);
    expect(await answers({ key: 'a' })).toEqual([400, { message: expect.anything() }]);
  });
});

describe('LockDashboardModule', () => {
  it('does not start without a guard, unless insecure is true', async () => {
    const backend = new MemoryBackend();
    const started = (options: Parameters<typeof LockDashboardModule.forRoot>[0]): Promise<unknown> =>
      startApp({ imports: [LockModule.forRoot({ backend }), LockDashboardModule.forRoot(options)] });
    await expect(started({})).rejects.toThrow(LockConfigError);
    await expect(started({})).rejects.toThrow(/set guard to a guard .* basicAuth.* insecure: true/);
    await expect(started({ guard: denyAll })).resolves.toBeDefined();
    await expect(started({ insecure: true })).resolves.toBeDefined();
  });

  it('gets the options of forRootAsync from a factory, and its path from next to it', async () => {
    const { url } = await startApp({
      imports: [
        LockModule.forRoot(),
        LockDashboardModule.forRootAsync({
          path: 'ops',
          imports: [WordsModule],
          inject: [Words],
          useFactory: async ({ secret }: Words) => ({ guard: basicAuth({ user: 'ops', password: secret }) }),
        }),
        LockDashboardModule.forRootAsync({ imports: [WordsModule], useFactory: () => ({ guard: SecretGuard }) }),
      ],
    });
    const statusWith = async (path: string, headers: Record<string, string>): Promise<number> =>
      (await fetch(`${url}/${path}`, { headers })).status;
    const authorization = `Basic ${Buffer.from('ops:open-sesame-20-chars').toString('base64')}`;
    expect([await statusWith('ops', {}), await statusWith('ops', { authorization })]).toEqual([401, 200]);
    expect([await statusWith('locks', {}), await statusWith('locks', { 'x-secret': 'open-sesame-20-chars' })]).toEqual([
      403, 200,
    ]);
  });

  it.each([
    [{ hosts: 'a' }, 'hosts must be host names'],
    [{ hosts: [1] }, 'hosts must be host names'],
    [{ hosts: ['https://a'] }, 'hosts must be host names'],
    [{ hosts: ['a:80'] }, 'hosts must be host names'],
    [{ host: ['a'] }, 'unknown option "host"'],
    [{ guard: {} }, 'guard must be a guard of Nest'],
    [{ path: 'ops' }, 'set path next to useFactory'],
    [undefined, 'must return an options object, not undefined'],
    // Such as `config.getOrThrow('LOCKS_PASSWORD')`, which must not be in a log.
    ['open-sesame-20-chars', 'must return an options object, not string'],
  ])('rejects the options %j of a factory', async (options, message) => {
    const useFactory = (): object => options as object;
    const started = startApp({ imports: [LockModule.forRoot(), LockDashboardModule.forRootAsync({ useFactory })] });
    await expect(started).rejects.toThrow(LockConfigError);
    await expect(started).rejects.toThrow(new RegExp(message));
  });

  it.each([
    [{ user: 'ops', password: process.env['NO_SUCH_VARIABLE'] }, 'password must be .* Is its variable set'],
    [{ user: 'ops', password: '' }, 'password must be .* Is its variable set'],
    [{ user: 'ops', password: 'sesame'.padEnd(19, '!') }, 'at least 20 characters.*openssl rand'],
    [{ user: 'ops', password: ['sesame'] }, 'password must be a string'],
    [{ user: 'ops:sesame', password: 'c'.repeat(20) }, 'has no colon'],
  ])('rejects the login %j of basicAuth, and does not print the password', (login, message) => {
    const create = (): unknown => basicAuth(login as BasicAuthOptions);
    expect(create).toThrow(new RegExp(message));
    expect(create).not.toThrow('sesame');
  });

  it('rejects a wrong path, and an application without LockModule', async () => {
    expect(() => LockDashboardModule.forRoot({ path: 1 as unknown as string })).toThrow(LockConfigError);
    await expect(startApp({ imports: [LockDashboardModule.forRoot({ insecure: true })] })).rejects.toThrow(
      /found no LockModule. Import LockModule/,
    );
  });
});
