// Each row fails if one check of the dashboard is removed or loosened. A row judges by the key, and not by the status.
import { once } from 'node:events';
import { type IncomingMessage, type OutgoingHttpHeaders, request } from 'node:http';
import { describe, expect, it } from '@jest/globals';
import { type CanActivate, type DynamicModule, ForbiddenException, Injectable } from '@nestjs/common';
import { LockConfigError, LockModule, LockService } from 'nestjs-locked';
import { basicAuth, LockDashboardModule, type LockDashboardOptions } from 'nestjs-locked/dashboard';
import { of } from 'rxjs';
import { LogCollector, until } from '../../support/applications/apps.js';
import { startApp } from './applications.js';

const PASSWORD = 'open-sesame-20-chars';

/** Sends a request as the page does, but with any `Host`. A header that is undefined is left out. */
async function send(url: string, body: object | undefined, headers: OutgoingHttpHeaders = {}) {
  const all = { 'content-type': 'application/json', 'sec-fetch-site': 'same-origin', ...headers };
  const sent = Object.fromEntries(Object.entries(all).filter(([, value]) => value !== undefined));
  const pending = request(url, { method: body ? 'POST' : 'GET', headers: sent }).end(body && JSON.stringify(body));
  const [response] = (await once(pending, 'response')) as [IncomingMessage];
  return { status: response.statusCode, headers: response.headers, text: (await response.toArray()).join('') };
}

async function start(dashboard: DynamicModule, log = new LogCollector()) {
  const imports = [LockModule.forRoot({ drainMs: 0 }), dashboard];
  const { app, url } = await startApp({ imports }, { prepare: (application) => application.useLogger(log) });
  return { locks: app.get(LockService), url };
}

/** Tries to see a held key, and to free it. */
async function attack(dashboard: DynamicModule, headers?: OutgoingHttpHeaders): Promise<object> {
  const { locks, url } = await start(dashboard);
  await locks.acquire('secret');
  const { claim } = (await locks.inspect('secret')).holders[0]!;
  const { text } = await send(`${url}/locks/state`, { key: 'secret' }, headers);
  await send(`${url}/locks/release`, { service: 'default', key: 'secret', claim }, headers);
  return { sees: text.includes('secret'), frees: (await locks.inspect('secret')).holders.length === 0 };
}

const access = (isAllowed: boolean): object => ({ sees: isAllowed, frees: isAllowed });

describe.each<[string, (options: LockDashboardOptions) => DynamicModule]>([
  ['forRoot', (options) => LockDashboardModule.forRoot(options)],
  ['forRootAsync', (options) => LockDashboardModule.forRootAsync({ useFactory: () => options })],
])('with %s,', (_name, register) => {
  describe.each<[string, (canActivate: CanActivate['canActivate']) => LockDashboardOptions['guard']]>([
    ['an instance', (canActivate) => ({ canActivate })],
    [
      'a class',
      (canActivate) => {
        @Injectable()
        class Guard implements CanActivate {
          canActivate = canActivate;
        }
        return Guard;
      },
    ],
  ])('a guard that is %s', (_form, createGuard) => {
    it.each<[string, boolean, CanActivate['canActivate']]>([
      ['resolves to true', true, async () => true],
      ['returns false', false, () => false],
      ['resolves to false', false, async () => false],
      ['emits false', false, () => of(false)],
      ['returns nothing', false, () => undefined as never],
      ['rejects', false, () => Promise.reject(new ForbiddenException())],
    ])('and %s gives access: %p', async (_result, isAllowed, canActivate) => {
      expect(await attack(register({ guard: createGuard(canActivate) }))).toEqual(access(isAllowed));
    });

    it('also applies with insecure: true', async () => {
      expect(await attack(register({ guard: createGuard(() => false), insecure: true }))).toEqual(access(false));
    });

    it('does not replace the check of the host', async () => {
      expect(await attack(register({ guard: createGuard(() => true) }), { host: 'evil.test' })).toEqual(access(false));
    });
  });

  it.each([false, 'false', undefined])('insecure: %p needs a guard', async (insecure) => {
    await expect(start(register({ insecure: insecure as boolean }))).rejects.toThrow(LockConfigError);
  });
});

it.each<[OutgoingHttpHeaders, boolean]>([
  [{ host: 'shop.com' }, true],
  [{ host: 'evil-shop.com' }, false],
  [{ host: 'evil.shop.com' }, false],
  [{ host: 'shop.com.evil.test' }, false],
  [{ host: 'hop.com' }, false],
  [{ host: 'evil-localhost' }, false],
  [{ host: 'not a host' }, false],
  [{ host: 'evil.test', 'x-forwarded-host': 'shop.com' }, false],
  [{ host: 'shop.com', 'sec-fetch-site': undefined, origin: 'http://shop.com' }, true],
  [{ host: 'shop.com', 'sec-fetch-site': undefined, origin: 'http://shop.com:8080' }, false],
  [{ host: 'shop.com', 'sec-fetch-site': undefined, origin: 'http://evil-shop.com' }, false],
  [{ host: 'shop.com', 'sec-fetch-site': undefined, origin: 'http://shop.com.evil.test' }, false],
  [{ host: 'shop.com', 'sec-fetch-site': 'same-site', origin: 'http://shop.com' }, false],
  [{ 'content-type': 'application/json-seq' }, false],
])('a request with %j gets access: %p', async (headers, isAllowed) => {
  const dashboard = LockDashboardModule.forRoot({ hosts: ['shop.com'], insecure: true });
  expect(await attack(dashboard, headers)).toEqual(access(isAllowed));
});

it.each([
  ['Basic', `ops:${PASSWORD}`, true],
  ['Bearer', `ops:${PASSWORD}`, false],
  ['Basic', `ops:${PASSWORD}!`, false],
  ['Basic', `ops:${PASSWORD.toUpperCase()}`, false],
  ['Basic', `root:${PASSWORD}`, false],
  ['Basic', '', false],
])('with basicAuth, the login %s %j gets access: %p', async (scheme, login, isAllowed) => {
  const dashboard = LockDashboardModule.forRoot({ guard: basicAuth({ user: 'ops', password: PASSWORD }) });
  expect(await attack(dashboard, { authorization: `${scheme} ${btoa(login)}` })).toEqual(access(isAllowed));
});

describe('a release', () => {
  const dashboard = (): DynamicModule => LockDashboardModule.forRoot({ insecure: true });

  it('removes neither a waiter, nor a holder that the page has not shown', async () => {
    const { locks, url } = await start(dashboard());
    const waiter = locks.backend.claim({ key: 'a', id: 'waiter', maxHolders: 1, leaseMs: 600_000 });
    await locks.acquire('a');
    await waiter.attempt({ enqueue: true });
    const before = await locks.inspect('a');
    for (const claim of [before.waiters[0]!.claim, 'earlier'])
      await send(`${url}/locks/release`, { service: 'default', key: 'a', claim });
    const { holders, waiters } = await locks.inspect('a');
    expect([holders.length, waiters.length]).toEqual([1, 1]);
  });

  it('takes only strings', async () => {
    const { url } = await start(dashboard());
    expect((await send(`${url}/locks/release`, { service: 'default', key: 'a', claim: {} })).status).toBe(400);
  });

  it('cannot forge a line of the log', async () => {
    const log = new LogCollector();
    const guard: CanActivate = {
      canActivate: (context) => Object.assign(context.switchToHttp().getRequest(), { user: { name: 'ann\nforged' } }),
    };
    const { locks, url } = await start(LockDashboardModule.forRoot({ guard }), log);
    const key = 'a\nforged';
    await locks.reserve(key, { owner: 'bob\nforged', ttlMs: 600_000 });
    await send(`${url}/locks/release`, {
      service: 'default',
      key,
      claim: (await locks.inspect(key)).holders[0]!.claim,
    });
    await until(() => log.warnings.some((line) => line.includes('has freed')));
    expect(log.warnings.join()).not.toContain('\n');
  });
});

describe('the page', () => {
  it('may not be framed, embedded or cached', async () => {
    const { url } = await start(LockDashboardModule.forRoot({ insecure: true }));
    for (const { headers } of [await send(`${url}/locks`, undefined), await send(`${url}/locks/state`, {})]) {
      expect(headers).toMatchObject({
        'content-security-policy': expect.stringContaining(
          "base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
        ),
        'x-frame-options': 'DENY',
        'referrer-policy': 'no-referrer',
        'cross-origin-resource-policy': 'same-origin',
        'cache-control': 'no-store',
      });
    }
  });

  it('does not put markup from its path into its links', async () => {
    const { url } = await start(LockDashboardModule.forRoot({ path: 'locks/:tenant', insecure: true }));
    // A URL would be encoded before it is sent.
    const [response] = (await once(request(url, { path: '/locks/"><b>' }).end(), 'response')) as [IncomingMessage];
    expect([response.statusCode, (await response.toArray()).join('').includes('"><b>')]).toEqual([200, false]);
  });

  it.each(['page.html', 'constructor'])('has no file %s', async (name) => {
    const { url } = await start(LockDashboardModule.forRoot({ insecure: true }));
    expect((await send(`${url}/locks/files/${name}`, undefined)).status).toBe(404);
  });
});
