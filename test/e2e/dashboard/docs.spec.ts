import { describe, expect, it } from '@jest/globals';
import type { INestApplication } from '@nestjs/common';
import { AppModule as GuardedModule } from '../../../docs/snippets/dashboard-global-guard.js';
import { OperatedModule } from '../../../docs/snippets/dashboard.js';
import { startApp } from './applications.js';

describe('docs/dashboard.md', () => {
  it('shows an application that reads its password at start-up, and not when it is imported', async () => {
    delete process.env['LOCKS_PASSWORD'];
    const { AppModule } = await import('../../../docs/snippets/dashboard-password.js');
    await expect(startApp({ imports: [AppModule] })).rejects.toThrow(/"LOCKS_PASSWORD" does not exist/);
    process.env['LOCKS_PASSWORD'] = 'sesame';
    const { url } = await startApp({ imports: [AppModule] });
    const authorization = `Basic ${Buffer.from('ops:sesame').toString('base64')}`;
    expect((await fetch(`${url}/locks`)).status).toBe(401);
    expect((await fetch(`${url}/locks`, { headers: { authorization } })).status).toBe(200);
  });

  it('shows a dashboard behind a global guard for bearer tokens', async () => {
    process.env['LOCKS_PASSWORD'] = 'sesame';
    const { url } = await startApp({ imports: [GuardedModule] });
    expect((await fetch(`${url}/locks`)).status).toBe(401);
    const authorization = `Basic ${btoa('ops:sesame')}`;
    expect((await fetch(`${url}/locks`, { headers: { authorization } })).status).toBe(200);
  });

  it('shows a guard that admits only operators', async () => {
    let user: object | undefined;
    const prepare = (app: INestApplication): unknown =>
      app.use((request: { user?: object | undefined }, _response: unknown, next: () => void) => {
        request.user = user;
        next();
      });
    const { url } = await startApp({ imports: [OperatedModule] }, { prepare });
    const statusFor = async (visitor?: object): Promise<number> => {
      user = visitor;
      return (await fetch(`${url}/locks`)).status;
    };
    expect(await statusFor()).toBe(403);
    expect(await statusFor({ roles: ['author'] })).toBe(403);
    expect(await statusFor({ roles: ['author', 'operator'] })).toBe(200);
  });
});
