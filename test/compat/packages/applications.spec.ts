import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { type Dependencies, Installation, pack } from '../../support/processes/installation.js';
import { readPackageJson, ROOT } from '../../support/repository/source.js';
import { COMPILER_OPTIONS, testInstalledPackage } from '../../support/suites/installed-package.js';

const { devDependencies } = readPackageJson();
/** The clients whose types the declarations of the package need. */
const CLIENTS = ['ioredis', 'mysql2', 'pg', '@types/pg', '@opentelemetry/api'].map(
  (name) => `${name}@${devDependencies[name]}`,
);
/** The types of the newest supported Node.js. The applications start with those of the oldest one. */
const NEWEST_NODE_TYPES = '26.6.12';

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

describe.each(APPLICATIONS)('the published package in an application with $name', (application) => {
  const { type, manager, nest, terminus, typescript, modules, runner } = application;
  const installed = new Installation(type, manager);

  beforeAll(() => {
    installed.install({ ...dependenciesOf(application), 'nestjs-locked': `file:${pack(installed.folder)}` });
    expect([installed.versionOf('@nestjs/core'), installed.versionOf('typescript')]).toEqual([nest, typescript]);
  });
  afterAll(() => installed.remove());

  testInstalledPackage(installed, {
    compiler: 'node_modules/typescript/bin/tsc',
    modules,
    addOptionalPeers: () => installed.add(`@nestjs/terminus@${terminus}`, ...CLIENTS),
    otherNodeTypes: [NEWEST_NODE_TYPES],
  });

  describe('with a test runner', () => {
    beforeAll(() => {
      installed.add(`@nestjs/testing@${nest}`, ...runner.packages);
    });

    it('can be tested with its locked methods, without settings for the package', () => {
      installed.write('tsconfig.json', JSON.stringify({ compilerOptions: { ...COMPILER_OPTIONS, ...TEST_OPTIONS } }));
      installed.copy(join(import.meta.dirname, 'application/test-of-an-application.ts'), 'orders.spec.ts');
      expect(installed.run(...runner.args)).toBeDefined();
    });

    if (type === 'commonjs') {
      it('can be tested as ES modules that use a library of CommonJS modules, with the setting in docs/errors.md', () => {
        const [, setting = ''] = /^```json\n(.+?)^```/ms.exec(readFileSync(join(ROOT, 'docs/errors.md'), 'utf8')) ?? [];
        installed.write('library.cjs', LIBRARY);
        installed.write('library.test.mjs', TEST_OF_THE_LIBRARY);
        const own = {
          transform: {},
          testRegex: 'library\\.test',
          moduleFileExtensions: ['mjs', 'js', 'cjs', 'json'],
        };
        const test = (name: string, config: object): string =>
          installed.run(...JEST, JSON.stringify({ ...own, ...config }), '-t', name);
        // From Node.js 24.9, Jest can require an ES module, but not one that the test is still importing.
        const canRequireEsm = process.versions.node.localeCompare('24.9', 'en', { numeric: true }) >= 0;
        if (canRequireEsm) expect(() => test('starts', {})).toThrow('Cannot require() ES Module');
        else expect(test('finds two copies', {})).toBeDefined();
        expect(test('starts', JSON.parse(setting) as object)).toBeDefined();
      });
    }
  });
});
