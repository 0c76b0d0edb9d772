import { describe, expect, it } from '@jest/globals';
import type { CanActivate } from '@nestjs/common';
import { getLockServiceToken, LockModule, LockService } from 'nestjs-locked';
import { LockDashboardModule } from 'nestjs-locked/dashboard';
import { MemoryBackend } from 'nestjs-locked/memory';
import type { Page } from 'playwright-core';
import { until } from '../../support/until.js';
import { startApp } from '../../e2e/dashboard/applications.js';
import { expectAccessible, useBrowser } from './browser.js';
import { HangingBackend } from '../../e2e/dashboard/hanging.backend.js';

const HOSTILE = `<img src=x onerror="document.title='taken'">\u202e&amp;<script>document.title='taken'</script>`;

/** Lets a caller hold the key, and another one wait for it until the page says so. */
async function hang(locks: LockService, key: string, page: Page): Promise<void> {
  void locks.run(key, { operation: 'Orders.ship' }, () => new Promise(() => undefined)).catch(() => undefined);
  void locks.acquire(key, { operation: 'Orders.look', waitMs: 600_000 }).catch(() => undefined);
  await page.getByText(/^`Orders\.ship` on .+ has held .+ while 1 caller waits\.$/).waitFor();
}

describe('the page', () => {
  const browser = useBrowser();

  it.concurrent.each(['light', 'dark'] as const)(
    'is accessible with the %s colour scheme, and frees a key',
    async (colorScheme) => {
      const { app, url } = await startApp({
        imports: [LockModule.forRoot({ drainMs: 100 }), LockDashboardModule.forRoot()],
      });
      const locks = app.get(LockService);
      const { page, consoleProblems, close } = await browser.open(`${url}/locks`, { colorScheme });
      await page.getByText('Nothing is wrong. 0 keys locked.').waitFor();
      await expectAccessible(page);
      await locks.acquire('order:2');
      await hang(locks, 'order:1', page);
      await page.locator('#keys').getByRole('link', { name: 'order:2' }).click();
      await page.locator('#queue').getByText('0 callers waiting.').waitFor();
      // Without a waiting caller, there is no reason to free it.
      expect(await page.getByRole('button').count()).toBe(0);
      await page.locator('#diagnosis').getByRole('link', { name: 'order:1' }).click();
      await page.getByRole('button', { name: 'Free the key…' }).focus();
      await page.keyboard.press('Enter');
      await page.getByRole('dialog', { name: 'Free this key?' }).getByText('is not stopped').waitFor();
      expect(await page.evaluate('document.activeElement.textContent')).toBe('Cancel');
      await expectAccessible(page);
      await page.getByRole('button', { name: 'Free the key', exact: true }).click();
      await page.getByText(/: The key was freed\.$/).waitFor();
      await page.locator('#queue').getByText('Orders.look').waitFor();
      await page.locator('.finding').filter({ hasText: 'order:1' }).waitFor({ state: 'detached' });
      expect((await locks.inspect('order:1')).waiters).toEqual([]);
      expect(consoleProblems).toEqual([]);
      await close();
    },
  );

  it.concurrent('needs five requests, and shows a key of 500 letters in one line', async () => {
    const { app, url } = await startApp({
      imports: [LockModule.forRoot({ drainMs: 100 }), LockDashboardModule.forRoot()],
    });
    const key = 'x'.repeat(500);
    await app.get(LockService).acquire(key);
    await app.get(LockService).acquire('a');
    const { page, consoleProblems, close } = await browser.open(`${url}/locks`, {
      viewport: { width: 390, height: 800 },
    });
    const link = page.locator('#keys').getByRole('link', { name: key });
    expect((await link.boundingBox())!.height).toBeLessThan(30);
    expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(390);
    // Counts each URL once, because the page asks for its state again and again.
    const urls = await page.evaluate<string[]>("performance.getEntriesByType('resource').map(({ name }) => name)");
    expect(new Set(urls).size).toBeLessThanOrEqual(5);
    expect(consoleProblems).toEqual([]);
    await close();
  });

  it.concurrent('opens a link to one key', async () => {
    const key = 'order:47/11 50% #1&2';
    const { app, url } = await startApp({
      imports: [LockModule.forRoot({ drainMs: 100 }), LockDashboardModule.forRoot()],
    });
    await app.get(LockService).acquire(key, { operation: 'Orders.pack' });
    const { page, consoleProblems, close } = await browser.open(`${url}/locks`);
    await page.locator('#keys').getByRole('link', { name: key }).click();
    await page.locator('#queue').getByText('Orders.pack').waitFor();
    await page.reload();
    await page.locator('#queue').getByText('Orders.pack').waitFor();
    expect(await page.locator('#queue h2').textContent()).toBe(key);
    expect(consoleProblems).toEqual([]);
    await close();
  });

  it.concurrent('shows a hostile key, owner and service as plain text', async () => {
    const backend = new MemoryBackend();
    const owner = { application: '<b>x' };
    const { app, url } = await startApp({
      imports: [
        LockModule.forRoot({ name: HOSTILE, backend, owner, drainMs: 100 }),
        LockModule.forRoot({ drainMs: 100 }),
        LockDashboardModule.forRoot(),
      ],
    });
    const locks = app.get<LockService>(getLockServiceToken(HOSTILE));
    void locks.run(HOSTILE, { operation: HOSTILE }, () => new Promise(() => undefined)).catch(() => undefined);
    void locks.acquire(HOSTILE, { waitMs: 600_000 }).catch(() => undefined);
    const { page, consoleProblems, close } = await browser.open(`${url}/locks`);
    await page.locator('.finding').getByRole('link').click();
    await page.getByRole('button', { name: 'Free the key…' }).click();
    await page.getByRole('dialog').waitFor();
    expect(await page.locator('#queue h2').textContent()).toBe(HOSTILE.replaceAll('\u202e', '\\u{202e}'));
    expect(await page.title()).toBe('(1) Locks');
    expect(await page.locator('img, main script, main b').count()).toBe(0);
    expect(consoleProblems).toEqual([]);
    await close();
  });

  it.concurrent('shows who has reserved a key as plain text, and ends the reservation', async () => {
    const { app, url } = await startApp({ imports: [LockModule.forRoot(), LockDashboardModule.forRoot()] });
    const locks = app.get(LockService);
    await locks.reserve('seat:7', { owner: HOSTILE, ttlMs: 3_600_000 });
    const { expiresAt } = (await locks.inspect('seat:7')).holders[0]!.reservation!;
    const { page, consoleProblems, close } = await browser.open(`${url}/locks#seat:7`, {
      locale: 'en-GB',
      timezoneId: 'UTC',
    });
    const time = expiresAt.toLocaleString('en-GB', { timeZone: 'UTC' });
    const text = `reserved by ${HOSTILE.replaceAll('\u202e', '\\u{202e}')} until ${time}`;
    await page.getByRole('button', { name: 'Free the key…' }).click();
    await page.getByRole('dialog').getByText('the owner of the reservation is not told').waitFor();
    for (const id of ['#keys', '#queue', '#free']) expect(await page.locator(id).textContent()).toContain(text);
    expect(await page.locator('#queue').textContent()).not.toContain('if its process is dead');
    await page.getByRole('button', { name: 'Free the key', exact: true }).click();
    await page.getByText('The key is free.').waitFor();
    expect(consoleProblems).toEqual([]);
    await close();
  });

  it.concurrent('says that a backend does not answer, and then what has become of the locks', async () => {
    const backend = new HangingBackend();
    const { app, url } = await startApp({ imports: [LockModule.forRoot({ backend }), LockDashboardModule.forRoot()] });
    await app.get(LockService).acquire('order:1');
    const { page, consoleProblems, close } = await browser.open(`${url}/locks`);
    await page.getByText('Nothing is wrong. 1 key locked.').waitFor();
    backend.hang();
    await page.getByText('Memory does not answer: no response within 2000 ms.').waitFor();
    backend.resume();
    await page.getByText('Nothing is wrong. 1 key locked.').waitFor();
    expect(consoleProblems).toEqual([]);
    await close();
  });

  it.concurrent('goes blank after a logout', async () => {
    let isAllowed = true;
    const guard: CanActivate = { canActivate: () => isAllowed };
    const { app, url } = await startApp({
      imports: [LockModule.forRoot({ drainMs: 100 }), LockDashboardModule.forRoot({ guard })],
    });
    await app.get(LockService).acquire('secret:1');
    const { page, close } = await browser.open(`${url}/locks#secret:1`);
    await page.locator('#queue').getByText('secret:1').waitFor();
    isAllowed = false;
    await page.getByText('You may not see the locks, or no longer.').waitFor();
    expect(await page.content()).not.toContain('secret');
    await close();
  });

  it.concurrent('marks its data as outdated when the application does not answer', async () => {
    const { app, url } = await startApp({
      imports: [LockModule.forRoot({ drainMs: 100 }), LockDashboardModule.forRoot()],
    });
    const { page, close } = await browser.open(`${url}/locks`);
    await hang(app.get(LockService), 'a', page);
    await page.locator('#diagnosis').getByRole('link', { name: 'a' }).click();
    const free = page.getByRole('button', { name: 'Free the key…' });
    await free.waitFor();
    const closed = app.close();
    await page
      .getByText(/^The application does not answer\. The page shows the locks as they were at [\d:]+/)
      .waitFor();
    await until('the button is hidden', async () => !(await free.isVisible()));
    await expectAccessible(page);
    await close();
    await closed;
  });
});
