import { expect, it } from '@jest/globals';
import type { Page } from 'playwright-core';
import { expectAccessible, useBrowser } from '../../integration/dashboard/browser.js';
import { TicketSale } from '../../integration/dashboard/ticket-sale.js';
import { until } from '../../support/time/until.js';

const browser = useBrowser();

it('the page of npm start -- --serve shows how holders and waiters change', async () => {
  const sale = await TicketSale.start();
  let code: number | null = null;
  try {
    const { page, consoleProblems, close } = await browser.open(sale.url!);
    await page.getByText('Live', { exact: true }).waitFor();
    await changesUnderLoad(page);
    await page.getByLabel('Keys that begin with').fill('event:gala:');
    await page.getByText(/^\d+ of \d+ keys?$/).waitFor();
    await expectAccessible(page);
    expect(consoleProblems).toEqual([]);
    await close();
  } finally {
    code = await sale.interrupt();
  }
  expect(code).toBe(0);
});

/** Waits until the page has shown more than three lists of keys and more than one number of waiters. */
async function changesUnderLoad(page: Page): Promise<void> {
  const seen = { keys: new Set<string>(), waiting: new Set<string>() };
  await until('keys and waiters change', async () => {
    seen.keys.add((await page.locator('#keys a').allTextContents()).join());
    seen.waiting.add((await page.locator('#keys td[data-label="Waiting"]').allTextContents()).join());
    return seen.keys.size > 3 && seen.waiting.size > 1;
  });
}
