import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { createServer, type Server } from 'node:http';
import { type AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { extname, join, relative } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import type { BrowserContextOptions } from 'playwright-core';
import { expectAccessible, type OpenPage, useBrowser } from '../../integration/dashboard/browser.js';
import { ROOT } from '../../support/repository/source.js';

jest.setTimeout(240_000);

const BUILD_MS = 600_000;
/** GitHub Pages serves a site below the name of its repository. */
const BASE = '/repository';
const TYPES: Record<string, string> = { '.html': 'text/html', '.js': 'text/javascript', '.css': 'text/css' };
/** The files that a fresh clone does not have. */
const GENERATED = /(^|\/)(node_modules|dist(-\d+)?|coverage|\.git|\.temp)$|^docs\/public$/;
/** The narrowest and the widest screen, and each width at which the layout changes. */
const WIDTHS = [360, 640, 768, 960, 1100, 1280, 1440, 1600, 2560];

/** Returns the text of each link that the screen or an element cuts. Tables may scroll, except on a phone. */
const CUT_LINKS = `[...document.querySelectorAll('a:not(.header-anchor, .VPSkipLink)')].filter((link) => {
  if (!link.checkVisibility({ opacityProperty: true })) return false;
  if (innerWidth >= 640 && link.closest('table')) return false;
  const { left, right } = link.getBoundingClientRect();
  for (let outer = link; outer !== null; outer = outer.parentElement) {
    if (outer !== document.documentElement && getComputedStyle(outer).overflowX === 'visible') continue;
    const box = outer.getBoundingClientRect();
    if (left < box.left - 1 || right > box.right + 1) return true;
  }
  return link.scrollWidth > link.clientWidth + 1;
}).map((link) => link.textContent)`;

describe('the site of the documentation', () => {
  const clone = mkdtempSync(join(tmpdir(), 'nestjs-locked-site-'));
  const folder = join(clone, 'docs/.vitepress/dist');
  /** The text of each page of docs, by its address. */
  const pages = new Map(
    readdirSync(join(ROOT, 'docs'), { recursive: true, encoding: 'utf8' })
      .filter((name) => name.endsWith('.md') && !/^(node_modules|source|adr)\/|^README/.test(name))
      .map((name) => [
        name.replace('README', 'index').replace(/md$/, 'html'),
        readFileSync(join(ROOT, 'docs', name), 'utf8'),
      ]),
  );
  const warningsOf = (text: string): number => text.match(/^ *> \[!WARNING\]/gm)?.length ?? 0;
  const browser = useBrowser();
  let server: Server;
  let url: string;

  beforeAll(async () => {
    cpSync(ROOT, clone, { recursive: true, filter: (path) => !GENERATED.test(relative(ROOT, path)) });
    const build = spawn('npm', ['run', 'docs', '--', '--base', `${BASE}/`], { cwd: clone });
    const output: unknown[] = [];
    for (const stream of [build.stdout, build.stderr]) stream.on('data', (text) => output.push(text));
    const [status] = (await once(build, 'close')) as [number];
    // The build fails if a link of a page leads nowhere.
    expect([status, status === 0 ? '' : output.join('')]).toEqual([0, '']);
    server = createServer((request, response) => {
      const [path = ''] = request.url!.split('?');
      const file = join(folder, decodeURI(path.slice(BASE.length)).replace(/\/$/, '/index.html'));
      if (!path.startsWith(`${BASE}/`) || !existsSync(file)) return response.writeHead(404).end();
      const type = TYPES[extname(file)] ?? (extname(file) === '.svg' ? 'image/svg+xml' : 'application/octet-stream');
      return response.writeHead(200, { 'content-type': type }).end(readFileSync(file));
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    url = `http://127.0.0.1:${(server.address() as AddressInfo).port}${BASE}`;
  }, BUILD_MS);
  afterAll(() => {
    server?.close();
    server?.closeAllConnections();
    rmSync(clone, { recursive: true, force: true });
  });

  /** Opens a page on which the simulation waits for a click. */
  const open = (width: number, options?: BrowserContextOptions): Promise<OpenPage> =>
    browser.open('about:blank', { viewport: { width, height: 800 }, reducedMotion: 'reduce', ...options });
  /** Returns what the page has loaded from other servers. */
  const foreign = ({ page }: OpenPage): Promise<unknown> =>
    page.evaluate(
      `performance.getEntriesByType('resource').map(({ name }) => name).filter((name) => !name.startsWith(location.origin) && !name.startsWith('data:'))`,
    );

  it.concurrent('shows code and the running simulation on the first screen, and leads to README', async () => {
    const { page, consoleProblems, close } = await open(1440, { reducedMotion: 'no-preference' });
    await page.goto(`${url}/`);
    const timeline = page.frameLocator('iframe').locator('#timeline');
    // The story pauses a process without a click.
    await timeline.locator('rect.paused').waitFor({ state: 'attached' });
    for (const part of [page.locator('h1'), page.locator('pre', { hasText: '@Locked' }), timeline]) {
      const { y, height } = (await part.boundingBox())!;
      expect(y + height).toBeLessThan(800);
    }
    await page.getByRole('link', { name: 'Get started' }).click();
    await page.locator('pre', { hasText: 'npm install nestjs-locked' }).first().waitFor();
    await page.waitForFunction('[...document.images].every((image) => image.naturalWidth > 0)');
    const groups = await page.locator('.VPSidebar h2').allTextContents();
    expect([groups[0], groups.at(-1), consoleProblems]).toEqual(['Getting started', 'Contributing', []]);
    await close();
  });

  it.concurrent('cuts no link and does not scroll sideways, from 360 to 2,560 pixels', async () => {
    // The layout needs no script, and pages load faster without.
    const { page, close } = await open(360, { javaScriptEnabled: false });
    const expectToFit = async (path: string, width: number): Promise<void> => {
      await page.setViewportSize({ width, height: 800 });
      const found = await page.evaluate(`[document.documentElement.scrollWidth, ${CUT_LINKS}]`);
      expect([path, found]).toEqual([path, [width, []]]);
    };
    for (const path of ['index.html', 'start.html', 'options.html', 'source/sample/02-cron-once.html']) {
      await page.goto(`${url}/${path}`);
      for (const width of WIDTHS.toReversed()) await expectToFit(path, width);
    }
    for (const path of pages.keys()) {
      await page.goto(`${url}/${path}`);
      await expectToFit(path, 360);
    }
    await close();
  });

  it.concurrent.each([
    [360, 'dark'],
    [1440, 'light'],
  ] as const)('is accessible at %i pixels, with the %s colour scheme', async (width, colorScheme) => {
    const opened = await open(width, { colorScheme });
    const { page, consoleProblems, close } = opened;
    // axe is slow, so it gets the shortest page that has a warning, code and a table.
    const [shortest] = [...pages]
      .filter(([, text]) => warningsOf(text) > 0 && text.includes('\n```') && text.includes('\n| '))
      .toSorted(([, one], [, other]) => one.length - other.length)[0]!;
    for (const path of ['', shortest, 'playground.html']) {
      await page.goto(`${url}/${path}`);
      await expectAccessible(page);
      const found = await page.evaluate(`[document.documentElement.scrollWidth, ${CUT_LINKS}]`);
      expect([path, found, consoleProblems, await foreign(opened)]).toEqual([path, [width, []], [], []]);
    }
    await close();
  });

  it('links only to files below its base path that GitHub Pages serves', () => {
    const names = readdirSync(folder, { recursive: true, encoding: 'utf8' }).filter((name) => !/(^|\/)\./.test(name));
    const served = new Set(names.map((name) => `${BASE}/${name}`));
    const links = names
      .filter((name) => name.endsWith('.html'))
      .flatMap((name) => readFileSync(join(folder, name), 'utf8').match(/(?<= (href|src)=")\/[^"#?]*/g) ?? []);
    expect([...new Set(links)].filter((link) => !served.has(link.replace(/\/$/, '/index.html')))).toEqual([]);
  });

  it('shows each warning in a box', () => {
    for (const [path, text] of pages) {
      const boxes = readFileSync(join(folder, path), 'utf8').split('class="warning custom-block').length - 1;
      expect([path, boxes]).toEqual([path, warningsOf(text)]);
    }
  });

  it.concurrent('finds the page that answers first, without another server', async () => {
    const opened = await open(360);
    const { page, consoleProblems, close } = opened;
    await page.goto(`${url}/glossary.html`);
    const results = page.locator('.VPLocalSearchBox .result');
    // The button works once the scripts of the page have run.
    await page.waitForFunction(`document.querySelector('#app').__vue_app__ !== undefined`);
    await page.getByRole('button', { name: 'Search' }).click();
    for (const [words, path] of [
      ['double booking', '/recipes/book-a-room.html'],
      ['run cron once', '/task-scheduling.html'],
      ['deadlock', '/guide.html'],
      ['webhook', '/recipes/webhooks.html'],
      ['lambda', '/faq.html'],
      ['idempotency', '/recipes/charge-once.html'],
      ['mongodb', '/backends/mongodb.html'],
      ['cache', '/recipes/single-flight.html'],
      ['refresh token', '/recipes/single-flight.html'],
      ['ttl', '/locking.html'],
      ['timeout', '/locking.html'],
      ['migration', '/migration/'],
      ['run migrations', '/recipes/run-migrations.html'],
      ['fencing token', '/failures.html'],
      ['typeorm', '/transactions.html'],
      ['prisma', '/transactions.html'],
      ['tryLock', '/locking.html'],
      ['unlock', '/locking.html'],
      ['mutex', '/locking.html'],
      ['semaphore', '/locking.html'],
      ['pool', '/going-to-production.html'],
      ['pm2', '/going-to-production.html'],
      ['docker', '/going-to-production.html'],
      ['onModuleDestroy', '/going-to-production.html'],
      ['sentry', '/observability.html'],
      ['upstash', '/backends/redis.html'],
      ['setnx', '/migration/'],
      ['advisory', '/migration/'],
      ['fallback', '/failures.html'],
      ['LockLostError', '/errors.html'],
    ] as const) {
      await page.getByRole('searchbox').clear();
      await results.first().waitFor({ state: 'detached' });
      await page.getByRole('searchbox').fill(words);
      const link = await results.first().getAttribute('href');
      expect([words, link!.split('#')[0]]).toEqual([words, BASE + path]);
    }
    await results.first().click();
    await page.getByRole('heading', { name: 'LockLostError' }).waitFor();
    expect([consoleProblems, await foreign(opened)]).toEqual([[], []]);
    await close();
  });

  it.concurrent('plays a story, in which money is lost unless the account checks fencing tokens', async () => {
    const { page, consoleProblems, close } = await open(1280);
    await page.goto(`${url}/try.html`);
    const story = page.frameLocator('iframe');
    const play = (name: string) => story.getByRole('button', { name, exact: true });
    const account = async (): Promise<unknown> => {
      const read = async (id: string): Promise<number> => Number(await story.locator(`#${id}`).textContent());
      return { lost: await read('lost'), refused: await read('refused') };
    };
    await story.getByLabel('Speed').selectOption('4');
    await play('Play').click();
    await play('Play without fencing').waitFor();
    expect(await account()).toEqual({ lost: 0, refused: 1 });

    await play('Play without fencing').click();
    await play('Play with fencing').waitFor();
    expect(await account()).toEqual({ lost: 10, refused: 0 });
    expect(consoleProblems).toEqual([]);
    await close();
  });
});
