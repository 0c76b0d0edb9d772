// Takes the steps of .github/workflows/release.yml in a copy of this clone that has not been built.
import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { copyOfClone, npm, packClone } from '../../support/processes/installation.js';
import { ROOT } from '../../support/repository/source.js';
import { linksIn, unpack } from '../../support/repository/tarball.js';

describe('a release', () => {
  const folder = mkdtempSync(join(tmpdir(), 'nestjs-locked-release-'));
  let clone: string;
  let tarball: string;
  /** The paths of the packed files. */
  let packed: string[];
  const pages = (): string[] => packed.filter((path) => path.endsWith('.md'));

  beforeAll(() => {
    clone = copyOfClone();
    // What `npm run docs` leaves behind.
    for (const path of ['node_modules/vitepress/README.md', '.vitepress/dist/assets/crash.svg']) {
      cpSync(join(ROOT, 'LICENSE'), join(clone, 'docs', path));
    }
    // This builds the package. Without --force, npm 11 refuses a version that is already published.
    npm(clone, 'publish', '--dry-run', '--force');
    tarball = packClone(clone, folder, '--ignore-scripts');
    packed = unpack(tarball);
  });
  afterAll(() => [folder, clone].forEach((each) => rmSync(each, { recursive: true, force: true })));

  it('builds the package, and packs nothing of the site', () => {
    expect(packed).toContain('dist/index.js');
    expect(packed.filter((path) => /node_modules|\.vitepress/.test(path))).toEqual([]);
  });

  it('does not change a page by packing it', () => {
    const differs = (page: string): boolean =>
      readFileSync(join(folder, 'package', page), 'utf8') !== readFileSync(join(ROOT, page), 'utf8');
    expect(pages().filter(differs)).toEqual([]);
  });

  it.each([
    ['node_modules/publint/src/cli.js', '--strict'],
    ['node_modules/@arethetypeswrong/cli/dist/index.js', '--no-color'],
  ])('has no problem that %s reports', (...command) => {
    const options = { cwd: ROOT, stdio: 'ignore', timeout: 100_000 } as const;
    expect(spawnSync(process.execPath, [...command, tarball], options).status).toBe(0);
  });

  it('turns the links that leave the package into links to the repository', () => {
    const url = 'https://example.com/owner/repository/blob/v1.0.0';
    execFileSync(process.execPath, ['tools/link-to-repository.mjs', url], { cwd: clone, timeout: 100_000 });
    const released = pages().map((page) => ({ page, text: readFileSync(join(clone, page), 'utf8') }));

    const relativeLinks = released.flatMap(({ page, text }) => linksIn(page, text));
    const missing = relativeLinks.filter(({ target }) => !packed.includes(target));
    // Only the site has the frame of the demo, and its page says how to get there.
    expect(missing).toEqual([{ page: 'docs/try.md', target: 'docs/playground.html' }]);
    expect(relativeLinks.length).toBeGreaterThan(100);

    const paths = released
      .flatMap(({ text }) => text.split(`${url}/`).slice(1))
      .map((rest) => rest.split(/[\s)#]/)[0]!);
    expect(paths).toContain('sample/01-first-lock');
    expect(paths.filter((path) => packed.includes(path) || !existsSync(join(ROOT, path)))).toEqual([]);
  });
});
