import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { createServer, type Server } from 'node:http';
import { type AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { extname, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { expectAccessible, type OpenPage, withBrowser } from '../dashboard/browser.js';
import { ROOT } from './source.js';

jest.setTimeout(240_000);

const BUILD_MS = 600_000;
const TYPES: Record<string, string> = { '.html': 'text/html', '.js': 'text/javascript', '.css': 'text/css' };

describe('the site of the documentation', () => {
  const folder = mkdtempSync(join(tmpdir(), 'nestjs-locked-site-'));
  const browser = withBrowser();
  let server: Server;
  let url: string;

  beforeAll(async () => {
    const build = spawn(process.execPath, [join(ROOT, 'tools/docs.mjs'), 'build', '--outDir', folder]);
    const output: unknown[] = [];
    for (const stream of [build.stdout, build.stderr]) stream.on('data', (text) => output.push(text));
    const [status] = (await once(build, 'close')) as [number];
    // The build fails if a link of a page leads nowhere.
    expect([status, status === 0 ? '' : output.join('')]).toEqual([0, '']);
    server = createServer(({ url: path }, response) => {
      const file = join(folder, path === '/' ? 'index.html' : decodeURI(path!));
      if (!existsSync(file)) return response.writeHead(404).end();
      const type = TYPES[extname(file)] ?? (extname(file) === '.svg' ? 'image/svg+xml' : 'application/octet-stream');
      return response.writeHead(200, { 'content-type': type }).end(readFileSync(file));
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  }, BUILD_MS);
  afterAll(() => {
    server?.close();
    server?.closeAllConnections();
    rmSync(folder, { recursive: true, force: true });
  });

  const open = (width: number, colorScheme: 'light' | 'dark'): Promise<OpenPage> =>
    browser.open('about:blank', { viewport: { width, height: 800 }, colorScheme });
  /** Returns what the page has loaded from other servers. */
  const foreign = ({ page }: OpenPage): Promise<unknown> =>
    page.evaluate(
      `performance.getEntriesByType('resource').map(({ name }) => name).filter((name) => !name.startsWith(location.origin) && !name.startsWith('data:'))`,
    );

  it.concurrent.each([
    [390, 'dark'],
    [1280, 'light'],
  ] as const)('is accessible and fits on a screen of %i pixels, with the %s colour scheme', async (width, scheme) => {
    const opened = await open(width, scheme);
    const { page, complaints, close } = opened;
    for (const path of ['', 'failures.html', 'options.html', 'source/sample/02-cron-once.html', 'playground.html']) {
      await page.goto(`${url}/${path}`);
      await expectAccessible(page);
      expect([path, await page.evaluate('document.documentElement.scrollWidth')]).toEqual([path, width]);
      const broken = `[...document.images].filter((image) => image.naturalWidth === 0).map((image) => image.src)`;
      expect([path, await page.evaluate(broken), complaints, await foreign(opened)]).toEqual([path, [], [], []]);
    }
    await close();
  });

  it.concurrent('finds an error by a word of its message, without another server', async () => {
    const opened = await open(390, 'light');
    const { page, complaints, close } = opened;
    await page.goto(url);
    await page.getByRole('button', { name: 'Search' }).click();
    await page.getByRole('searchbox').fill('lease expired renewed');
    const result = page.locator('.VPLocalSearchBox .result', { hasText: 'LockLostError' }).first();
    // axe is not asked here: the list of results is a part of VitePress, and has links inside of options.
    await result.click();
    await page.getByRole('heading', { name: 'LockLostError' }).waitFor();
    // Both sections have the answer.
    expect(page.url()).toMatch(/\/errors\.html#(locklosterror|lease-ended)$/);
    expect([complaints, await foreign(opened)]).toEqual([[], []]);
    await close();
  });

  it.concurrent('plays a story, in which money is lost unless the account checks fencing tokens', async () => {
    const { page, complaints, close } = await open(1280, 'light');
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
    expect(complaints).toEqual([]);
    await close();
  });
});
