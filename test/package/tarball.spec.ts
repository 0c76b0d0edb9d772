import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join, posix, relative, sep } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { copyOfClone, Installation, packClone } from '../support/processes/installation.js';
import { findAnchors, readPackageJson, ROOT } from '../support/repository/source.js';
import { testInstalledPackage } from '../support/suites/installed-package.js';

/** Returns the links and pictures of a page, in Markdown and in HTML, except for those on the web. */
function linksIn(page: string, text: string): { page: string; target: string; anchor: string | undefined }[] {
  const links = text
    .replace(/^ *```.*?^ *```/gms, '')
    .matchAll(/(?:\]\(|^\[.+\]: |\b(?:src|href)=")(?!https?:)([^\s)"]+)/gm);
  return Array.from(links, ([, link]) => {
    const [path, anchor] = link!.split('#');
    return { page, target: path ? posix.join(posix.dirname(page), path) : page, anchor };
  });
}

describe('the published package', () => {
  const folder = mkdtempSync(join(tmpdir(), 'nestjs-locked-tarball-'));
  let clone: string;
  let tarball: string;
  /** The paths of the packed files. */
  let packed: string[];
  const read = (path: string): string => readFileSync(join(folder, 'package', path), 'utf8');

  beforeAll(() => {
    clone = copyOfClone();
    // What `npm run docs` leaves behind.
    for (const path of ['node_modules/vitepress/README.md', '.vitepress/dist/assets/crash.svg']) {
      cpSync(join(ROOT, 'LICENSE'), join(clone, 'docs', path));
    }
    tarball = packClone(clone, folder);
    // A relative name, because some versions of tar take the text before a colon as a host.
    execFileSync('tar', ['-xzf', basename(tarball)], { cwd: folder });
    packed = readdirSync(join(folder, 'package'), { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile())
      .map(({ parentPath, name }) => relative(join(folder, 'package'), join(parentPath, name)).replaceAll(sep, '/'));
  });
  afterAll(() => [folder, clone].forEach((each) => rmSync(each, { recursive: true, force: true })));

  it('contains built files, pages, pictures and nothing else', () => {
    const allowed =
      /^(bin|dist)\/.+\.(js|d\.ts)$|\.md$|^docs\/.+\.(png|svg|gif|jpg|webp)$|(^|\/)package\.json$|^LICENSE$/;
    expect(packed.filter((path) => !allowed.test(path) || /node_modules|\.vitepress|^dist-/.test(path))).toEqual([]);
    expect(packed).toEqual(expect.arrayContaining(['AGENTS.md', 'CHANGELOG.md', 'LICENSE', 'SECURITY.md']));
  });

  it('adds no dependency to an application', () => {
    const fields = Object.keys(JSON.parse(read('package.json')) as object).filter((name) =>
      /dependencies$/i.test(name),
    );
    expect(fields.toSorted()).toEqual(['devDependencies', 'peerDependencies']);
    const { peerDependencies, peerDependenciesMeta } = readPackageJson();
    const required = Object.keys(peerDependencies).filter((name) => !peerDependenciesMeta?.[name]?.optional);
    // Each application of Nest has them.
    expect(required).toEqual(['@nestjs/common', '@nestjs/core', 'reflect-metadata', 'rxjs']);
  });

  it('reads no file of its own at run time, because a bundled application has none', () => {
    const libraries = packed.filter((path) => /^dist\/(?!cli\/).+\.js$/.test(path));
    expect(libraries.filter((path) => /new URL\(['"]\./.test(read(path)))).toEqual([]);
  });

  it('has an entry point for transactions that loads without Nest, as the command needs it', () => {
    const args = ['--eval', "import('./package/dist/transactions/index.js')"];
    expect(execFileSync(process.execPath, args, { cwd: folder, encoding: 'utf8' })).toBe('');
  });

  it('has docstrings in its declarations', () => {
    expect(read('dist/decorators/locked.decorator.d.ts')).toMatch(/\*\/\nexport declare function Locked/);
  });

  it('declares no internal member, and no class or function that users cannot reach', () => {
    const text = packed
      .filter((path) => path.endsWith('.d.ts') && !path.includes('/commonjs/'))
      .map((path) => read(path).replace(/\/\*\*.*?\*\//gs, ''))
      .join('\n');
    expect(text.match(/.*(INTERNALS|\bprivate |\bprotected ).*/g)).toBeNull();
    const names = Array.from(text.matchAll(/^export declare (?:abstract )?\w+ (\w+)/gm), ([, name]) => name!);
    expect(names).toContain('LockManager');
    expect(names.filter((name) => text.split(new RegExp(`\\b${name}\\b`)).length < 3)).toEqual([]);
  });

  describe('has pages', () => {
    const pages = (): string[] => packed.filter((path) => path.endsWith('.md'));

    it('for users, and none for contributors', () => {
      expect(pages().filter((page) => /^CONTRIBUTING|^docs\/(adr\/|contributing\/|architecture)/.test(page))).toEqual(
        [],
      );
    });

    it('whose links to other pages and pictures work in it', () => {
      const links = pages()
        .flatMap((page) => linksIn(page, read(page)))
        .filter(({ target }) => /^(?!sample\/|test\/|model\/).+\.(md|png|svg|gif|jpg|webp)$/.test(target));
      expect(links.length).toBeGreaterThan(100);
      const broken = links.filter(
        ({ target, anchor }) => !packed.includes(target) || (anchor && !findAnchors(read(target)).includes(anchor)),
      );
      expect(broken).toEqual([]);
    });

    it('whose other links lead to the repository after the step of the release', () => {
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

    it('for all that its messages and docstrings name', () => {
      const code = packed.filter((path) => path.startsWith('dist/')).map(read);
      const named = new Set(code.flatMap((text) => text.match(/\bdocs\/[\w/-]+\.md/g) ?? []));
      expect(named).toContain('docs/errors.md');
      expect([...named].filter((page) => !packed.includes(page))).toEqual([]);
    });

    it('that packing does not change', () => {
      const differs = (page: string): boolean => read(page) !== readFileSync(join(ROOT, page), 'utf8');
      expect(pages().filter(differs)).toEqual([]);
    });
  });

  it.each([
    ['node_modules/publint/src/cli.js', '--strict'],
    ['node_modules/@arethetypeswrong/cli/dist/index.js', '--no-color'],
  ])('has no problem that %s reports', (...command) => {
    const options = { cwd: ROOT, stdio: 'ignore', timeout: 100_000 } as const;
    expect(spawnSync(process.execPath, [...command, tarball], options).status).toBe(0);
  });

  describe('in the application of test/package/application', () => {
    const installed = new Installation();

    // The lock file of the application fixes all versions. Its development dependencies are the optional peers.
    beforeAll(() => {
      for (const name of ['package.json', 'package-lock.json']) {
        installed.copy(join(import.meta.dirname, 'application', name), name);
      }
      installed.copy(tarball, 'package.tgz');
      installed.add('--omit=dev', '--omit=optional', './package.tgz');
    });
    afterAll(() => installed.remove());

    // test/compat/packages/cli.spec.ts runs the command with each backend.
    it('has a command that starts', () => {
      expect(installed.run('node_modules/.bin/nestjs-locked', '--help')).toContain('release');
    });

    testInstalledPackage(installed, {
      compiler: join(ROOT, 'node_modules/typescript/bin/tsc'),
      modules: [{ module: 'NodeNext' }],
      addOptionalPeers: () => installed.add(),
    });
  });
});
