import { isBuiltin } from 'node:module';
import { posix } from 'node:path';
import { expect, it } from '@jest/globals';
import { filesUnder, packageJson } from '../support/source.js';

const { peerDependencies, peerDependenciesMeta = {} } = packageJson();
const isClient = (name: string): boolean => peerDependenciesMeta[name]?.optional === true;
const nest = Object.keys(peerDependencies).filter((name) => !isClient(name));

/** The folders and packages that each folder of lib may import, besides itself. Backends never import each other. */
const LAYERS: Readonly<Record<string, readonly string[]>> = {
  'index.ts': ['core', 'nest'],
  core: [],
  // What a process tells the others about itself.
  reports: ['core'],
  memory: ['core'],
  jobs: ['core'],
  'nestjs-locks': ['core'],
  redis: ['core', 'ioredis'],
  zookeeper: ['core', 'reports', 'zookeeper'],
  cas: ['core', 'reports', 'better-sqlite3', 'mysql2', 'pg'],
  // The backend in memory is the default, and the only one that nest imports.
  nest: ['core', 'jobs', 'memory', 'reports', ...nest],
  dashboard: ['core', 'jobs', 'nest', 'reports', ...nest],
  opentelemetry: ['core', 'nest', 'reports', '@nestjs/common', '@nestjs/core', '@opentelemetry/api'],
  terminus: ['core', 'nest', '@nestjs/common', '@nestjs/core', '@nestjs/terminus'],
  // Transactions in SQLite take turns with a lock in memory.
  transactions: ['core', 'memory'],
  conformance: ['core'],
  testing: ['core', 'jobs', 'memory', 'nest', ...nest],
};

const IMPORT = /^(?:import|export) (?:[^;']* from )?'([^']+)'|\bimport\((?:\/\*.*\*\/ )?'([^']+)'\)/gm;

/** The imports of all files of lib: the path of a file in lib, and the path or the name of what it imports. */
const imports = [...filesUnder('lib')].flatMap(([from, text]) =>
  Array.from(text.matchAll(IMPORT), ([, name = '', called = name]) => {
    return [from, called.startsWith('.') ? posix.join(posix.dirname(from), called) : called] as const;
  }),
);

/** Returns the folder of lib, or the name of the package. */
const layerOf = (path: string): string => /^(@[^/]+\/)?[^/]+/.exec(path)![0];

it('the layers of lib are imported in the allowed direction only', () => {
  expect(imports.length).toBeGreaterThan(100);
  const wrong = imports.filter(([from, to]) => {
    const [own, other] = [layerOf(from), layerOf(to)];
    return own !== other && !isBuiltin(to) && LAYERS[own]?.includes(other) !== true;
  });
  expect(wrong).toEqual([]);
});
