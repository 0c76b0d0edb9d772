// Takes screenshots of a calm, a troubled and a crowded dashboard, at two widths and in both themes.
// Usage: node tools/screenshots.mjs FOLDER
// The file dashboard.png in that folder is the picture for docs/images.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { transformSync } from '@swc/core';
import { chromium } from 'playwright-core';
import { requireProgram } from './requirements.mjs';

const ROOT = join(import.meta.dirname, '..');
const PUBLIC = join(ROOT, 'lib/features/dashboard/public');
const [folder] = process.argv.slice(2);
if (folder === undefined) throw new Error('Name the folder for the screenshots: node tools/screenshots.mjs FOLDER');

const source = readFileSync(join(ROOT, 'test/integration/dashboard/fixtures.ts'), 'utf8');
const { code } = transformSync(source, { jsc: { parser: { syntax: 'typescript' }, target: 'es2022' } });
const { CALM, CROWDED, TROUBLED } = await import(`data:text/javascript,${encodeURIComponent(code)}`);

// Chromium does not start as root with its sandbox.
const browser = await chromium.launch({ executablePath: requireProgram('chromium'), args: ['--no-sandbox'] });
try {
  for (const [name, state] of Object.entries({ calm: CALM, troubled: TROUBLED, crowded: CROWDED })) {
    const page = await openPage(state);
    for (const width of [390, 1280]) {
      for (const colorScheme of /** @type {const} */ (['light', 'dark'])) {
        await page.setViewportSize({ width, height: 800 });
        await page.emulateMedia({ colorScheme });
        await page.screenshot({ path: join(folder, `${name}-${width}-${colorScheme}.png`), fullPage: true });
      }
    }
  }
  // The picture for the documentation has one open finding, and ends before the processes.
  const page = await openPage(TROUBLED);
  await page.locator('.finding summary').first().dispatchEvent('click');
  const { y } = await page.getByRole('region', { name: 'Processes' }).boundingBox();
  const clip = { x: 0, y: 0, width: 1248, height: y };
  await page.screenshot({ path: join(folder, 'dashboard.png'), fullPage: true, clip });
} finally {
  await browser.close();
}

/** Opens the page without a server: its files come from the sources, and its state is the given one. */
async function openPage(state) {
  const page = await browser.newPage({ viewport: { width: 1248, height: 800 }, locale: 'en-GB', timezoneId: 'UTC' });
  const body = readFileSync(join(PUBLIC, 'page.html'), 'utf8').replaceAll('{{here}}', '');
  await page.route('**/locks/', (route) => route.fulfill({ body, contentType: 'text/html' }));
  await page.route('**/state', (route) => route.fulfill({ json: { pollDelayMs: 60_000, state } }));
  await page.route('**/files/*', (route) =>
    route.fulfill({ path: join(PUBLIC, route.request().url().split('/').at(-1)) }),
  );
  await page.goto('http://localhost/locks/');
  await page.getByText(state.headline.replaceAll('`', '')).waitFor();
  return page;
}
