import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Installation, pack } from '../support/processes/installation.js';
import { findAnchors, readPackageJson, ROOT } from '../support/repository/source.js';
import { linksIn, unpack } from '../support/repository/tarball.js';
import { testInstalledPackage } from '../support/suites/installed-package.js';

// test/compat/packages/release.spec.ts tests the steps that only a release takes.
describe('the published package', () => {
  const folder = mkdtempSync(join(tmpdir(), 'nestjs-locked-tarball-'));
  let tarball: string;
  /** The paths of the packed files. */
  let packed: string[];
  const read = (path: string): string => readFileSync(join(folder, 'package', path), 'utf8');

  beforeAll(() => {
    tarball = pack(folder);
    packed = unpack(tarball);
  });
  afterAll(() => rmSync(folder, { recursive: true, force: true }));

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
    const libraries = packed.filter((path) => /^dist\/(?!features\/cli\/).+\.js$/.test(path));
    expect(libraries.filter((path) => /new URL\(['"]\./.test(read(path)))).toEqual([]);
  });

  it('has an entry point for transactions that loads without Nest, as the command needs it', () => {
    const args = ['--eval', "import('./package/dist/entries/transactions.js')"];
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

    it('for all that its messages and docstrings name', () => {
      const code = packed.filter((path) => path.startsWith('dist/')).map(read);
      const named = new Set(code.flatMap((text) => text.match(/\bdocs\/[\w/-]+\.md/g) ?? []));
      expect(named).toContain('docs/errors.md');
      expect([...named].filter((page) => !packed.includes(page))).toEqual([]);
    });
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

    it('has a command that reads its environment variables', () => {
      const env = { NESTJS_LOCKED_URL: 'redis://127.0.0.1:1', NESTJS_LOCKED_REDIS_CLIENT: 'neither' };
      const args = ['node_modules/.bin/nestjs-locked', 'status'];
      const { stderr } = spawnSync(process.execPath, args, { cwd: installed.folder, env, encoding: 'utf8' });
      expect(stderr).toContain('must be cluster or standalone');
    });

    testInstalledPackage(installed, {
      compiler: join(ROOT, 'node_modules/typescript/bin/tsc'),
      modules: [{ module: 'NodeNext' }],
      addOptionalPeers: () => installed.add(),
    });
  });
});
