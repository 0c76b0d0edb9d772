import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, it } from '@jest/globals';
import type { Installation } from '../processes/installation.js';
import { readPackageJson, ROOT } from '../repository/source.js';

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

/** Starts an application with each backend that loads its driver late, and prints why it does not start. */
const WITHOUT_DRIVERS = `
const { NestFactory } = require('@nestjs/core');
const { LockModule } = require('nestjs-locked');
const backends = [
  new (require('nestjs-locked/redis').RedisBackend)({ url: 'redis://127.0.0.1:1' }),
  new (require('nestjs-locked/mongodb').MongoBackend)({ url: 'mongodb://127.0.0.1:1/shop' }),
  new (require('nestjs-locked/zookeeper').ZooKeeperBackend)({ connect: '127.0.0.1:1' }),
  new (require('nestjs-locked/sqlite').SqliteBackend)({ file: 'locks.sqlite' }),
];
// As on Node.js 20, which does not have node:sqlite.
process.getBuiltinModule = () => undefined;
(async () => {
  for (const backend of backends) {
    await NestFactory.createApplicationContext(LockModule.forRoot({ backend }), { logger: false, abortOnError: false })
      .then((app) => app.close().then(() => 'started'), (error) => error.code + ' ' + error.message.split('\\n')[0])
      .then(console.log);
  }
})();
`;

const TYPES_OF_ZOOKEEPER = `
import { type LockBackend } from 'nestjs-locked/backend';
import { ZooKeeperBackend } from 'nestjs-locked/zookeeper';
export const backend: LockBackend = new ZooKeeperBackend({ connect: '', auth: { user: '', password: '' } });
// @ts-expect-error connect is required
void new ZooKeeperBackend({});
`;

const KEY_FUNCTIONS = `
import { Locked } from 'nestjs-locked';
export class Orders {
  @Locked((order) => 'order:' + order.id) async untyped(order: { id: number }) {}
  @Locked((id, page) => 'order:' + id + page) async optional(id: number, page?: number) {}
  @Locked((id: number) => 'order:' + id) async loose(id: any) {}
  @Locked<Orders['inferred']>((id) => id.toFixed()) async inferred(id: number) {}
  @Locked((id: string) => 'order:' + id) async otherType(id: number) {}
  @Locked((id) => 'order:' + id) synchronous(id: number) {}
  @Locked('order', { timeout: 5000 }) async foreignOption() {}
}
`;

const { exports } = readPackageJson();
const ENTRIES = Object.keys(exports)
  .filter((subpath) => !subpath.endsWith('.json'))
  .map((subpath) => `nestjs-locked${subpath.slice(1)}`);
const ALL_TYPES = ENTRIES.map((entry, index) => `export * as entry${index} from '${entry}';`).join('\n');
const APP = join(ROOT, 'test/package/application/app.ts');

/** Settings of `nest new`, without skipLibCheck, so that the declarations of the package are checked, too. */
export const COMPILER_OPTIONS = {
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

export interface InstalledPackageOptions {
  /** The path of `tsc`, absolute or relative to the installation. */
  readonly compiler: string;
  /** Compiler options for each way to resolve modules. */
  readonly modules: readonly object[];
  /** Installs the optional peers that the entry points and their declarations import. */
  readonly addOptionalPeers: () => void;
  /** Further versions of `@types/node` with which the declarations must compile. Default: none. */
  readonly otherNodeTypes?: readonly string[];
}

/** Tests the package in an application that has installed the tarball and Nest, but no optional peer yet. */
export function testInstalledPackage(
  installed: Installation,
  { compiler, modules, addOptionalPeers, otherNodeTypes = [] }: InstalledPackageOptions,
): void {
  it.each(modules)('compiles with $module modules, starts, and acquires locks without any client installed', (how) => {
    expect(existsSync(join(installed.folder, 'node_modules/ioredis'))).toBe(false);
    installed.copy(APP, 'app.ts');
    compile('app.ts', how);
    expect(JSON.parse(installed.run('dist/app.js'))).toEqual({ statuses: [201], most: 1, busy: 423, free: 200 });
  });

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

  it('does not start with a backend whose driver is missing', () => {
    installed.write('drivers.cjs', WITHOUT_DRIVERS);
    expect(installed.run('drivers.cjs').trim().split('\n')).toEqual([
      expect.stringMatching(/^LOCK_CONFIG .* npm install ioredis.* the option client/),
      expect.stringMatching(/^LOCK_CONFIG .* npm install mongodb/),
      expect.stringMatching(/^LOCK_CONFIG the ZooKeeper driver is not installed.*nestjs-locked-build-zookeeper/),
      expect.stringMatching(/^LOCK_CONFIG .* install and build the package better-sqlite3/),
    ]);
    expect(() => installed.run('--eval', "import('nestjs-locked/postgres')")).toThrow("'pg'");
    expect(() => installed.run('--eval', "import('nestjs-locked/mysql')")).toThrow("'mysql2'");
  });

  it('has the types of the ZooKeeper backend without its driver', () => typeCheck(TYPES_OF_ZOOKEEPER));

  it('compiles a key function without types, and names each mistake', () => {
    installed.write('keys.ts', KEY_FUNCTIONS);
    const errors = /^keys\.ts.*\n(?: .*\n)*/gm;
    expect(getCompilerOutput('keys.ts').match(errors)).toEqual([
      expect.stringMatching(/^keys\.ts\(8,.*KeyFunctionMustFitTheParametersOfTheMethod.*\n$/),
      expect.stringMatching(/^keys\.ts\(9,.*LockedMethodMustBeAsynchronous.*\n$/),
      expect.stringMatching(/^keys\.ts\(10,.*Set waitMs/s),
    ]);
  });

  describe('and with the optional peers', () => {
    beforeAll(addOptionalPeers);

    it('exports the same names as the source', async () => {
      installed.write('names.mjs', NAMES);
      const names = JSON.parse(installed.run('names.mjs', ...ENTRIES)) as Record<string, string[]>;
      for (const entry of ENTRIES) {
        expect([entry, names[entry]]).toEqual([entry, Object.keys((await import(entry)) as object).toSorted()]);
      }
    });

    it('has declarations that compile', () => typeCheck(ALL_TYPES));

    for (const version of otherNodeTypes) {
      it(`has declarations that compile with @types/node ${version}`, () => {
        installed.add(`@types/node@${version}`);
        typeCheck(ALL_TYPES);
      });
    }
  });

  function typeCheck(text: string): void {
    installed.write('types.ts', text);
    compile('types.ts', { module: 'NodeNext', noEmit: true });
  }

  function getCompilerOutput(file: string): string {
    try {
      compile(file, { module: 'NodeNext', noEmit: true });
      return '';
    } catch (error) {
      return String(error);
    }
  }

  function compile(file: string, options: object): void {
    const compilerOptions = { ...COMPILER_OPTIONS, ...options };
    installed.write('tsconfig.json', JSON.stringify({ compilerOptions, files: [file] }));
    installed.run(compiler);
  }
}
