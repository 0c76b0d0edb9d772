import { describe, expect, it } from '@jest/globals';
import {
  type CanActivate,
  type ExecutionContext,
  type INestApplication,
  Injectable,
  SetMetadata,
} from '@nestjs/common';
import { APP_GUARD, Reflector } from '@nestjs/core';
import { LockModule } from 'nestjs-locked';
import { basicAuth, LockDashboardModule } from 'nestjs-locked/dashboard';
import { OperatorGuard } from '../../../docs/snippets/dashboard/operator.guard.js';
import { startApp } from './applications.js';

const IS_PUBLIC_KEY = 'isPublic';

/** Rejects every request to a route that is not public, as a guard for bearer tokens does with a browser. */
@Injectable()
class BearerGuard implements CanActivate {
  constructor(private readonly reflector: Reflector) {}

  canActivate(context: ExecutionContext): boolean {
    return this.reflector.getAllAndOverride(IS_PUBLIC_KEY, [context.getHandler(), context.getClass()]) === true;
  }
}

describe('docs/dashboard.md', () => {
  it('shows an application that reads its password at start-up, and not when it is imported', async () => {
    delete process.env['LOCKS_PASSWORD'];
    const { DashboardModule } = await import('../../../docs/snippets/dashboard/dashboard.module.js');
    await expect(startApp({ imports: [LockModule.forRoot(), DashboardModule] })).rejects.toThrow(
      /"LOCKS_PASSWORD" does not exist/,
    );
    process.env['LOCKS_PASSWORD'] = 'open-sesame-20-chars';
    const { url } = await startApp({ imports: [LockModule.forRoot(), DashboardModule] });
    const authorization = `Basic ${Buffer.from('ops:open-sesame-20-chars').toString('base64')}`;
    expect((await fetch(`${url}/locks`)).status).toBe(401);
    expect((await fetch(`${url}/locks`, { headers: { authorization } })).status).toBe(200);
  });

  it('describes a dashboard behind a global guard for bearer tokens', async () => {
    const dashboard = LockDashboardModule.forRootAsync({
      decorators: [SetMetadata(IS_PUBLIC_KEY, true)],
      useFactory: () => ({ guard: basicAuth({ user: 'ops', password: 'open-sesame-20-chars' }) }),
    });
    const { url } = await startApp({
      imports: [LockModule.forRoot(), dashboard],
      providers: [{ provide: APP_GUARD, useClass: BearerGuard }],
    });
    expect((await fetch(`${url}/locks`)).status).toBe(401);
    const authorization = `Basic ${btoa('ops:open-sesame-20-chars')}`;
    expect((await fetch(`${url}/locks`, { headers: { authorization } })).status).toBe(200);
  });

  it('shows a guard that admits only operators', async () => {
    let user: object | undefined;
    const prepare = (app: INestApplication): unknown =>
      app.use((request: { user?: object | undefined }, _response: unknown, next: () => void) => {
        request.user = user;
        next();
      });
    const { url } = await startApp(
      {
        imports: [
          LockModule.forRoot(),
          LockDashboardModule.forRoot({ guard: OperatorGuard, hosts: ['shop.example.com'] }),
        ],
      },
      { prepare },
    );
    const statusFor = async (visitor?: object): Promise<number> => {
      user = visitor;
      return (await fetch(`${url}/locks`)).status;
    };
    expect(await statusFor()).toBe(403);
    expect(await statusFor({ roles: ['author'] })).toBe(403);
    expect(await statusFor({ roles: ['author', 'operator'] })).toBe(200);
  });
});
