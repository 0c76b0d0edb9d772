import { describe, expect, it } from '@jest/globals';
import type { CanActivate } from '@nestjs/common';
import { getLockServiceToken, LockModule, LockService } from 'nestjs-locked';
import { LockDashboardModule } from 'nestjs-locked/dashboard';
import { MemoryBackend } from 'nestjs-locked/memory';
import type { BrowserContextOptions, Locator, Page } from 'playwright-core';
import type { ViewModel } from '../../../lib/features/diagnostics/survey/survey.interface.js';
import { startApp } from '../../e2e/dashboard/applications.js';
import { HangingBackend } from '../../e2e/dashboard/hanging.backend.js';
import { until } from '../../support/time/until.js';
import { expectAccessible, type OpenPage, useBrowser } from './browser.js';
import { CALM, CROWDED, INCOMPLETE, selectKey, TROUBLED } from './fixtures.js';

const HOSTILE = `<img src=x onerror="document.title='taken'">\u202e&amp;<script>document.title='taken'</script>`;

/** Lets a caller hold the key, and another one wait for it until the page says so. */
async function hang(locks: LockService, key: string, page: Page): Promise<void> {
  void locks.run(key, { operation: 'Orders.ship' }, () => new Promise(() => undefined)).catch(() => undefined);
  void locks.acquire(key, { operation: 'Orders.look', waitMs: 600_000 }).catch(() => undefined);
  await page.getByText(/^Orders\.ship on .+ has held .+ while 1 caller waits\.$/).waitFor({ state: 'attached' });
  await locks.run(key, { waitMs: 1 }, () => undefined).catch(() => undefined);
  await page.getByText(/^Orders\.ship on .+ has held .+ and 1 call timed out\.$/).waitFor({ state: 'attached' });
}

async function expectAccessibleInBothThemes(page: Page): Promise<void> {
  for (const colorScheme of ['light', 'dark'] as const) {
    await page.emulateMedia({ colorScheme });
    await expectAccessible(page);
  }
}

async function getBottom(locator: Locator): Promise<number> {
  const box = await locator.boundingBox();
  return box === null ? Infinity : box.y + box.height;
}

describe('the page', () => {
  const browser = useBrowser();

  it.concurrent('is accessible, and frees a key', async () => {
    const { app, url } = await startApp({
      imports: [LockModule.forRoot({ drainMs: 100 }), LockDashboardModule.forRoot({ insecure: true })],
    });
    const locks = app.get(LockService);
    const { page, consoleProblems, close } = await browser.open(`${url}/locks`);
    await page.getByText('Nothing is wrong. 0 keys locked.').waitFor();
    expect(await page.getByText('On Redis').isVisible()).toBe(false);
    await expectAccessibleInBothThemes(page);
    await locks.acquire('order:2');
    await hang(locks, 'order:1', page);
    await page.locator('#keys').getByRole('link', { name: 'order:2' }).click();
    await page.locator('#queue').getByText('0 callers waiting.').waitFor();
    await page.locator('.finding summary').filter({ hasText: 'Orders.ship' }).click();
    await page.locator('#diagnosis').getByRole('button', { name: 'Free the key…' }).focus();
    await page.keyboard.press('Enter');
    await page.getByRole('dialog', { name: 'Free this key?' }).getByText('is not stopped').waitFor();
    expect(await page.evaluate('document.activeElement.textContent')).toBe('Cancel');
    await expectAccessibleInBothThemes(page);
    await page.getByRole('button', { name: 'Free the key', exact: true }).click();
    await page.getByText(/: The key was freed\.$/).waitFor();
    await page.locator('#queue').getByText('Orders.look').waitFor();
    await page.locator('.finding').filter({ hasText: 'Orders.ship' }).waitFor({ state: 'detached' });
    expect((await locks.inspect('order:1')).waiters).toEqual([]);
    expect(consoleProblems).toEqual([]);
    await close();
  });

  it.concurrent('needs five requests, and shows a key of 500 letters in one line', async () => {
    const { app, url } = await startApp({
      imports: [LockModule.forRoot({ drainMs: 100 }), LockDashboardModule.forRoot({ insecure: true })],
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

  it.concurrent('counts the holders of a key, and does not call it freed while others hold it', async () => {
    const { app, url } = await startApp({
      imports: [LockModule.forRoot({ drainMs: 100 }), LockDashboardModule.forRoot({ insecure: true })],
    });
    const locks = app.get(LockService);
    for (let count = 0; count < 3; count++) await locks.acquire('pool', { mode: { limit: 3 } });
    await locks.acquire('page', { mode: 'shared' });
    const { page, consoleProblems, close } = await browser.open(`${url}/locks#pool`);
    await page.locator('#keys').getByRole('row', { name: 'pool' }).getByRole('button').click();
    expect(await page.locator('#keys .badge').allTextContents()).toEqual(['1+ holders', '3 holders']);
    expect(await page.locator('#queue').textContent()).toContain('3 holders, 0 callers waiting.');
    await page.getByRole('dialog').getByText('Its slot goes to the next caller').waitFor();
    await page.getByRole('button', { name: 'Free the key', exact: true }).click();
    await page.getByText('The holder was removed. Others remain.').waitFor();
    expect(consoleProblems).toEqual([]);
    await close();
  });

  it.concurrent('opens a link to one key', async () => {
    const key = 'order:47/11 50% #1&2';
    const { app, url } = await startApp({
      imports: [LockModule.forRoot({ drainMs: 100 }), LockDashboardModule.forRoot({ insecure: true })],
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
    const application = '<b>x';
    const { app, url } = await startApp({
      imports: [
        LockModule.forRoot({ name: HOSTILE, backend, application, drainMs: 100 }),
        LockModule.forRoot({ drainMs: 100 }),
        LockDashboardModule.forRoot({ insecure: true }),
      ],
    });
    const locks = app.get<LockService>(getLockServiceToken(HOSTILE));
    void locks.run(HOSTILE, { operation: HOSTILE }, () => new Promise(() => undefined)).catch(() => undefined);
    void locks.acquire(HOSTILE, { waitMs: 600_000 }).catch(() => undefined);
    const { page, consoleProblems, close } = await browser.open(`${url}/locks`);
    await page.locator('.finding summary').click();
    await page.locator('.finding').getByRole('link').click();
    await page.locator('#queue').getByRole('button', { name: 'Free the key…' }).click();
    await page.getByRole('dialog').waitFor();
    expect(await page.locator('#queue h2').textContent()).toBe(HOSTILE.replaceAll('\u202e', '\\u{202e}'));
    expect(await page.title()).toBe('Locks');
    expect(await page.locator('img, main script, main b').count()).toBe(0);
    expect(consoleProblems).toEqual([]);
    await close();
  });

  it.concurrent('shows who has reserved a key as plain text, and ends the reservation', async () => {
    const { app, url } = await startApp({
      imports: [LockModule.forRoot(), LockDashboardModule.forRoot({ insecure: true })],
    });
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

  it.concurrent('says that a backend does not answer, dims the old data, and then shows the locks again', async () => {
    const backend = new HangingBackend();
    const { app, url } = await startApp({
      imports: [LockModule.forRoot({ backend, leaseMs: 600_000 }), LockDashboardModule.forRoot({ insecure: true })],
    });
    await app.get(LockService).acquire('order:1');
    const { page, consoleProblems, close } = await browser.open(`${url}/locks#order:1`);
    await page.locator('#keys').getByRole('button', { name: 'Free the key…' }).waitFor();
    backend.hang();
    await page.getByText('Memory does not answer', { exact: true }).click();
    await page.getByText('Memory does not answer: no response within 2000 ms.').waitFor();
    expect(await page.getByRole('button').count()).toBe(0);
    expect(await page.locator('#keys tbody tr:not(.stale), .figure:not(.stale)').count()).toBe(0);
    expect(await page.locator('#keys .stale').textContent()).toMatch(/\d+ s old/);
    await expectAccessibleInBothThemes(page);
    backend.resume();
    await page.getByText('Nothing is wrong. 1 key locked.').waitFor();
    expect(await page.locator('.stale').count()).toBe(0);
    expect(consoleProblems).toEqual([]);
    await close();
  });

  it.concurrent('shows the method that times out on many keys on the first screen of a phone', async () => {
    const { app, url } = await startApp({
      imports: [LockModule.forRoot({ drainMs: 100 }), LockDashboardModule.forRoot({ insecure: true })],
    });
    const locks = app.get(LockService);
    const pay = (id: number): Promise<unknown> =>
      locks.run(`order:${id}`, { operation: 'Orders.pay' }, () =>
        locks.run(`order:${id}`, { operation: 'Orders.pay', waitMs: 1, reentrant: 'wait' }, () => 0).catch(() => 0),
      );
    await Promise.all(Array.from({ length: 85 }, (_, id) => pay(id)));
    const { page, close } = await browser.open(`${url}/locks`, { viewport: { width: 390, height: 660 } });
    await page.getByText('85 of 170 calls of Orders.pay timed out').waitFor();
    expect(await getBottom(page.locator('.finding'))).toBeLessThan(660);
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
      imports: [LockModule.forRoot({ drainMs: 100 }), LockDashboardModule.forRoot({ insecure: true })],
    });
    const { page, close } = await browser.open(`${url}/locks`);
    await hang(app.get(LockService), 'a', page);
    await page.locator('#keys').getByRole('link', { name: 'a' }).click();
    const free = page.locator('#queue').getByRole('button', { name: 'Free the key…' });
    await free.waitFor();
    const closed = app.close();
    await page.getByText('Not known: the application does not answer.').waitFor();
    await page.getByText(/^The page shows the locks as they were at [\d:]+/).waitFor();
    await until('the button is hidden', async () => !(await free.isVisible()));
    await expectAccessible(page);
    await close();
    await closed;
  });

  /** Opens the real page, and answers its polls with a given state, or with a given HTTP status. */
  async function show(getAnswer: () => ViewModel | number, options?: BrowserContextOptions): Promise<OpenPage> {
    const { url } = await startApp({
      imports: [LockModule.forRoot(), LockDashboardModule.forRoot({ insecure: true })],
    });
    const open = await browser.open(`${url}/locks`, { locale: 'en-GB', timezoneId: 'UTC', ...options }, (page) =>
      page.route('**/state', (route) => {
        const answer = getAnswer();
        if (typeof answer === 'number') return route.fulfill({ status: answer, json: {} });
        const { key }: { key?: string } = route.request().postDataJSON();
        return route.fulfill({ json: { pollDelayMs: 1_000, state: selectKey(answer, key) } });
      }),
    );
    await open.page.getByText('Live', { exact: true }).waitFor();
    return open;
  }

  it.concurrent.each([
    [390, 'light'],
    [1366, 'dark'],
  ] as const)('fits into %i px with all its buttons, and is accessible in the %s theme', async (width, colorScheme) => {
    const viewport = { width, height: 800 };
    const { page, consoleProblems, close } = await show(() => TROUBLED, { viewport, colorScheme });
    await page.locator('#keys').getByRole('link', { name: 'order:4711' }).click();
    await page.locator('#queue').getByRole('button').waitFor();
    await page.locator('.finding summary').first().click();
    const buttons = await page.getByRole('button', { name: 'Free the key…' }).all();
    // The finding, the selected key, and the rows of two long holds. The leader and the reservation have none.
    expect(buttons).toHaveLength(4);
    for (const button of buttons) {
      const box = await button.boundingBox();
      expect(box && box.x >= 0 && box.x + box.width <= width).toBe(true);
    }
    expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(width);
    await expectAccessible(page);
    expect(consoleProblems).toEqual([]);
    await close();
  });

  it.concurrent('shows figures, findings with their severity and start, and one row for each job', async () => {
    const { page, close } = await show(() => TROUBLED);
    expect(await page.title()).toBe('(2) Locks');
    expect(await page.locator('#figures .value').allTextContents()).toEqual(['1,484', '21', '291', '0', '0']);
    expect(
      await page.getByRole('img', { name: 'Timed out: 291 calls in five minutes, at most 31 in 10 s' }).count(),
    ).toBe(1);
    const finding = page.locator('.finding').first();
    expect(await finding.innerText()).toMatch(/^WARNING\s[^]+\ssince 03:10 \(2 min\)$/);
    expect(await finding.locator('summary code').allTextContents()).toEqual(['Orders.ship', 'order:4711']);
    expect(await page.locator('body').textContent()).not.toContain('`');
    expect(await page.locator('#operations tbody tr').first().textContent()).toBe('Orders.cancel291');
    const jobs = page.locator('#jobs tbody tr');
    expect(await jobs.count()).toBe(3);
    expect(await jobs.first().textContent()).toMatch(/Invoices\.export.+in 48 min.*failed.+ECONNREFUSED/);
    expect(await jobs.getByRole('img', { name: '16 completed, 3 failed, 1 missed, latest failed' }).count()).toBe(1);
    await close();
  });

  it.concurrent('shows five findings, the counts and three locked keys on the first screen of a laptop', async () => {
    const { page, close } = await show(() => CROWDED, { viewport: { width: 1280, height: 800 } });
    expect(await page.locator('.finding').count()).toBe(5);
    expect(await getBottom(page.locator('#figures'))).toBeLessThanOrEqual(800);
    expect(await getBottom(page.locator('#keys tbody tr').nth(2))).toBeLessThanOrEqual(800);
    await close();
  });

  it.concurrent('keeps a finding with long names in one line, and shortens nothing but its code', async () => {
    const [operation, key] = ['Orders.ship'.repeat(11), 'order:4711'.repeat(12)];
    const titles = [
      `\`${operation}\` has held \`${key}\` for 119 minutes`,
      `${'shop-7d9f8b6c5d-'.repeat(4)} (pid 1234567) is silent, and holds 40 keys`,
    ];
    const findings = TROUBLED.findings.map((finding, index) => ({ ...finding, title: titles[index] ?? '' }));
    const state = { ...TROUBLED, headline: `2 problems: long hold (\`${key}\`), and 1 more.`, findings };
    const { page, close } = await show(() => state, { viewport: { width: 1280, height: 800 } });
    for (const finding of await page.locator('.finding').all()) {
      expect((await finding.boundingBox())?.height).toBeLessThan(42);
      expect(await finding.locator('.title').evaluate((title) => title.scrollWidth - title.clientWidth)).toBe(0);
    }
    await page.setViewportSize({ width: 390, height: 800 });
    expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(390);
    await close();
  });

  it.concurrent(
    'opens a finding with the keyboard, and keeps it open and focused when the findings change',
    async () => {
      let state = CROWDED;
      const { page, close } = await show(() => state);
      const remedy = page.getByText('The log of that replica has the error.');
      expect(await remedy.isVisible()).toBe(false);
      await page.locator('.finding summary').filter({ hasText: 'Invoices.export' }).press('Enter');
      state = { ...TROUBLED, findings: TROUBLED.findings.toReversed() };
      await page.getByText('2 problems:').waitFor();
      expect(await remedy.isVisible()).toBe(true);
      expect(await page.locator('details[open]').count()).toBe(1);
      expect(await page.locator('summary:focus').textContent()).toContain('Invoices.export');
      await close();
    },
  );

  it.concurrent.each([
    ['not everything was checked', INCOMPLETE, 'The process that holds order:4718 has written no report.'],
    ['the application fails', 500, 'Not known: the application does not answer.'],
    ['its requests are limited', 429, 'Not known: the application gets too many requests.'],
  ])('does not say that nothing is wrong while %s', async (_, nextAnswer, text) => {
    let answer: ViewModel | number = CALM;
    const { page, close } = await show(() => answer);
    answer = nextAnswer;
    await page.locator('#state[data-state="incomplete"]').getByText(text).waitFor();
    expect(await page.locator('body').textContent()).not.toContain('Nothing is wrong');
    expect(await page.title()).toBe('(?) Locks');
    answer = CALM;
    await page.locator('#state[data-state="ok"]').getByText('Nothing is wrong.').waitFor();
    await close();
  });

  it.concurrent('shows its note about prefixes only on Redis', async () => {
    let state: ViewModel = { ...CALM, backends: ['postgres'] };
    const { page, close } = await show(() => state);
    const note = page.getByText('On Redis, this list');
    expect(await note.isVisible()).toBe(false);
    state = { ...CALM, backends: ['postgres', 'redis'] };
    await note.waitFor();
    await close();
  });

  it.concurrent('keeps the focus on the button of a key when the rows change their order', async () => {
    let state = TROUBLED;
    const { page, close } = await show(() => state);
    await page.locator('#keys button[data-key="import:catalog"]').focus();
    state = { ...state, keys: { ...state.keys, rows: state.keys.rows.toReversed() } };
    await page.locator('#keys tbody tr').first().getByText('seat:12a').waitFor();
    expect(await page.evaluate('document.activeElement.dataset.key')).toBe('import:catalog');
    await page.keyboard.press('Enter');
    await page.getByRole('dialog').getByText('import:catalog is held by Catalog.import on web-3.').waitFor();
    await close();
  });

  it.concurrent('does not offer to free the next holder when the holder of a button is gone', async () => {
    const rows = TROUBLED.keys.rows.map((row) => ({ ...row, holder: row.holder && { ...row.holder, claim: 'next' } }));
    const { page, close } = await show(() => TROUBLED);
    // The holder changes at the moment of the click, which selects the key.
    await page.route('**/state', (route) => {
      const { key }: { key?: string } = route.request().postDataJSON();
      if (key === undefined) return route.fallback();
      const state = selectKey({ ...TROUBLED, keys: { ...TROUBLED.keys, rows } }, key);
      return route.fulfill({ json: { pollDelayMs: 1_000, state } });
    });
    await page.locator('#keys').getByRole('button').first().click();
    await page.getByText('The holder has changed. Nothing was freed.').or(page.getByRole('dialog')).waitFor();
    expect(await page.getByRole('dialog').count()).toBe(0);
    await close();
  });
});
