import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join, posix, relative, sep } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { copyOfClone, type Dependencies, Installation, packClone } from './installation.js';
import { findAnchors, readPackageJson, ROOT } from '../support/source.js';

/** Prints the names that each entry point exports at run time. */
const NAMES = `
const names = {};
for (const entry of process.argv.slice(2)) names[entry] = Object.keys(await import(entry)).toSorted();
console.log(JSON.stringify(names));
`;

const COMMONJS = `
require('reflect-metadata');
const { LockManager } = require('nestjs-locked');
const { MemoryBackend } = require('nestjs-locked/memory');
const locks = new LockManager({ backend: new MemoryBackend() });
locks.run('key', () => 'ran').then(console.log).then(() => locks.close());
`;

const STACK = `
const { LockManager } = require('nestjs-locked');
const { MemoryBackend } = require('nestjs-locked/memory');
try {
  new LockManager({ backend: new MemoryBackend(), leaseMs: -1 });
} catch (error) {
  console.log(error.stack);
}
`;

const WITHOUT_ZOOKEEPER = `
const { LockManager, isLockError } = require('nestjs-locked');
const { ZooKeeperBackend } = require('nestjs-locked/zookeeper');
const locks = new LockManager({ backend: new ZooKeeperBackend({ connect: '127.0.0.1:1' }) });
locks.run('key', () => 'ran').catch((error) => console.log(isLockError(error), error.code, error.message)).finally(() => locks.close());
`;

const TYPES_OF_ZOOKEEPER = `
import { type LockBackend } from 'nestjs-locked/backend';
import { ZooKeeperBackend } from 'nestjs-locked/zookeeper';
export const backend: LockBackend = new ZooKeeperBackend({ connect: '', auth: { user: '', password: '' } });
// @ts-expect-error connect is required
void new ZooKeeperBackend({});
`;

const { devDependencies, exports } = readPackageJson();
const ENTRIES = Object.keys(exports)
  .filter((subpath) => !subpath.endsWith('.json'))
  .map((subpath) => `nestjs-locked${subpath.slice(1)}`);
const ALL_TYPES = ENTRIES.map((entry, index) => `export * as entry${index} from '${entry}';`).join('\n');
/** The clients whose types the declarations of the package need. */
const CLIENTS = ['ioredis', 'mysql2', 'pg', '@types/pg', '@opentelemetry/api'].map(
  (name) => `${name}@${devDependencies[name]}`,
);
/** Those of the oldest and the newest version of Node that are supported. */
const NODE_TYPES = ['20.19.43', '26.6.12'];
const APP = join(import.meta.dirname, 'application/app.ts');
const TSC = 'node_modules/typescript/bin/tsc';

/** Settings of `nest new`, without skipLibCheck, so that the declarations of the package are checked, too. */
const COMPILER_OPTIONS = {
  target: 'ES2022',
  lib: ['ES2023', 'ESNext.Disposable'],
  types: ['node'],
  strict: true,
  experimentalDecorators: true,
  emitDecoratorMetadata: true,
  esModuleInterop: true,
  noEmitOnError: true,
  rootDir: '.',
  outDir: 'dist',
};

/** A library of CommonJS modules, and its test as an ES module. Node loads two copies of the package for them. */
const LIBRARY = `
const { Injectable, Module } = require('@nestjs/common');
const { Locked } = require('nestjs-locked');
class Orders {
  async ship() {}
}
Locked('order')(Orders.prototype, 'ship', Object.getOwnPropertyDescriptor(Orders.prototype, 'ship'));
Injectable()(Orders);
exports.OrdersModule = class OrdersModule {};
Module({ providers: [Orders] })(exports.OrdersModule);
`;
const TEST_OF_THE_LIBRARY = `
import { Test } from '@nestjs/testing';
import { LockModule } from 'nestjs-locked';
import { OrdersModule } from './library.cjs';

const start = () => Test.createTestingModule({ imports: [LockModule.forRoot(), OrdersModule] }).compile();
it('starts', start);
it('finds two copies', () => expect(start()).rejects.toThrow('#two-copies'));
`;

/** The compiler options that `nest new` writes, and matter to a test runner. */
const TEST_OPTIONS = { isolatedModules: true, skipLibCheck: true, module: 'nodenext', target: 'ES2023' };
const JEST_CONFIG = {
  moduleFileExtensions: ['js', 'json', 'ts'],
  testRegex: '.*\\.spec\\.ts$',
  transform: { '^.+\\.(t|j)s$': 'ts-jest' },
  testEnvironment: 'node',
};
const JEST = ['--experimental-vm-modules', 'node_modules/jest/bin/jest.js', '--config'];

interface Application {
  readonly name: string;
  readonly type: 'module' | 'commonjs';
  readonly manager: 'npm' | 'pnpm';
  readonly nest: string;
  readonly terminus: string;
  readonly typescript: string;
  /** Compiler options for each way to resolve modules. */
  readonly modules: readonly object[];
  /** Packages of the test runner, and the arguments that start it. */
  readonly runner: { readonly packages: readonly string[]; readonly args: readonly string[] };
}

const APPLICATIONS: readonly Application[] = [
  {
    name: 'Nest 12, ES modules, TypeScript 7',
    type: 'module',
    manager: 'npm',
    nest: devDependencies['@nestjs/core']!,
    terminus: devDependencies['@nestjs/terminus']!,
    typescript: devDependencies['typescript']!,
    modules: [{ module: 'ESNext', moduleResolution: 'Bundler' }, { module: 'NodeNext' }],
    runner: { packages: ['vite@8', 'vitest@4'], args: ['node_modules/vitest/vitest.mjs', 'run', '--globals'] },
  },
  {
    name: 'Nest 11, CommonJS, TypeScript 5.9',
    type: 'commonjs',
    manager: 'pnpm',
    nest: '11.2.10',
    terminus: '11.1.1',
    typescript: '5.9.3',
    modules: [{ module: 'NodeNext' }, { module: 'CommonJS', moduleResolution: 'Node10' }],
    runner: { packages: ['jest@30', 'ts-jest@29', '@types/jest@30'], args: [...JEST, JSON.stringify(JEST_CONFIG)] },
  },
];

/** Returns the dependencies of an application, except for the tested package. */
function dependenciesOf({ nest, typescript }: Application): Dependencies {
  const kept = ['reflect-metadata', 'rxjs', '@types/node'].map((name) => [name, devDependencies[name]!]);
  const ofNest = ['common', 'core', 'platform-express'].map((name) => [`@nestjs/${name}`, nest]);
  return { ...Object.fromEntries([...kept, ...ofNest]), typescript };
}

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
  }, 300_000);
  afterAll(() => [folder, clone].forEach((each) => rmSync(each, { recursive: true, force: true })));

  it('contains built files, pages, pictures and nothing else', () => {
    const allowed = /^dist\/.+\.(js|d\.ts)$|\.md$|^docs\/.+\.(png|svg|gif|jpg|webp)$|(^|\/)package\.json$|^LICENSE$/;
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

    it('that packing does not change', () => {
      const differs = (page: string): boolean => read(page) !== readFileSync(join(ROOT, page), 'utf8');
      expect(pages().filter(differs)).toEqual([]);
    });

    it('of which AGENTS.md has at most 60 lines', () => {
      expect(read('AGENTS.md').trimEnd().split('\n').length).toBeLessThanOrEqual(60);
    });
  });

  it.each([
    ['node_modules/publint/src/cli.js', '--strict'],
    ['node_modules/@arethetypeswrong/cli/dist/index.js', '--no-color'],
  ])('has no problem that %s reports', (...command) => {
    const options = { cwd: ROOT, stdio: 'ignore', timeout: 540_000 } as const;
    expect(spawnSync(process.execPath, [...command, tarball], options).status).toBe(0);
  });

  describe.each(APPLICATIONS)('in an application with $name', (application) => {
    const { type, manager, nest, terminus, typescript, modules, runner } = application;
    let installed: Installation;
    let addedTypes: string | undefined;

    beforeAll(() => {
      installed = new Installation(type, manager);
      installed.copy(tarball, 'package.tgz');
      installed.install({ ...dependenciesOf(application), 'nestjs-locked': 'file:./package.tgz' });
    }, 300_000);
    afterAll(() => installed?.remove());

    it.each(modules)(
      'compiles with $module modules, starts, and acquires locks without any client installed',
      (how) => {
        expect([installed.versionOf('@nestjs/core'), installed.versionOf('typescript')]).toEqual([nest, typescript]);
        installed.copy(APP, 'app.ts');
        compile('app.ts', how);
        expect(JSON.parse(installed.run('dist/app.js'))).toEqual({ statuses: [201], most: 1, busy: 423, free: 200 });
      },
    );

    it('can be required by CommonJS', () => {
      installed.write('app.cjs', COMMONJS);
      expect(installed.run('app.cjs')).toBe('ran\n');
    });

    it('has stack traces that name the function and a readable line', () => {
      installed.write('stack.cjs', STACK);
      const [, file, line] = /at new LockManager \((.+):(\d+):\d+\)/.exec(installed.run('stack.cjs'))!;
      expect(readFileSync(new URL(file!), 'utf8').split('\n')[Number(line) - 1]).toMatch(
        /^ +.*resolveManagerOptions\(options\)/,
      );
    });

    it('reports the missing driver of ZooKeeper when a lock is requested, and has the types of its backend', () => {
      installed.write('zookeeper.cjs', WITHOUT_ZOOKEEPER);
      expect(installed.run('zookeeper.cjs')).toMatch(
        /^true LOCK_CONFIG the ZooKeeper driver is not installed. Run npm install zookeeper/,
      );
      typeCheck(TYPES_OF_ZOOKEEPER);
    });

    it('exports the same names as the source', async () => {
      addOptional(NODE_TYPES[0]!);
      installed.write('names.mjs', NAMES);
      const names = JSON.parse(installed.run('names.mjs', ...ENTRIES)) as Record<string, string[]>;
      for (const entry of ENTRIES) {
        expect([entry, names[entry]]).toEqual([entry, Object.keys((await import(entry)) as object).toSorted()]);
      }
    });

    it.each(NODE_TYPES)('has declarations that compile with @types/node %s', (version) => {
      addOptional(version);
      typeCheck(ALL_TYPES);
    });

    describe('with a test runner', () => {
      beforeAll(() => {
        installed.add(`@nestjs/testing@${nest}`, `@nestjs/terminus@${terminus}`, ...CLIENTS, ...runner.packages);
      });

      it('can be tested with its locked methods, without settings for the package', () => {
        installed.write('tsconfig.json', JSON.stringify({ compilerOptions: { ...COMPILER_OPTIONS, ...TEST_OPTIONS } }));
        installed.copy(join(import.meta.dirname, 'application/test-of-an-application.ts'), 'orders.spec.ts');
        expect(installed.run(...runner.args)).toBeDefined();
      });

      if (type === 'commonjs') {
        it('can be tested as ES modules that use a library of CommonJS modules, with the setting in docs/errors.md', () => {
          const [, setting = ''] =
            /^```json\n(.+?)^```/ms.exec(readFileSync(join(ROOT, 'docs/errors.md'), 'utf8')) ?? [];
          installed.write('library.cjs', LIBRARY);
          installed.write('library.test.mjs', TEST_OF_THE_LIBRARY);
          const own = {
            transform: {},
            testRegex: 'library\\.test',
            moduleFileExtensions: ['mjs', 'js', 'cjs', 'json'],
          };
          const test = (name: string, config: object): string =>
            installed.run(...JEST, JSON.stringify({ ...own, ...config }), '-t', name);
          expect(test('finds two copies', {})).toBeDefined();
          expect(test('starts', JSON.parse(setting) as object)).toBeDefined();
        });
      }
    });

    /** Installs the optional packages with these types of Node, unless the test before has done so. */
    function addOptional(nodeTypes: string): void {
      if (addedTypes !== nodeTypes)
        installed.add(`@nestjs/terminus@${terminus}`, ...CLIENTS, `@types/node@${nodeTypes}`);
      addedTypes = nodeTypes;
    }

    function typeCheck(text: string): void {
      installed.write('types.ts', text);
      compile('types.ts', { module: 'NodeNext', noEmit: true });
    }

    function compile(file: string, options: object): void {
      const compilerOptions = { ...COMPILER_OPTIONS, ...options };
      installed.write('tsconfig.json', JSON.stringify({ compilerOptions, files: [file] }));
      installed.run(TSC);
    }
  });
});
