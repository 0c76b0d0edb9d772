import { readFileSync } from 'node:fs';
import { isBuiltin } from 'node:module';
import { join, posix } from 'node:path';
import { expect, it } from '@jest/globals';
import { readSourceFiles, readPackageJson, ROOT } from '../support/source.js';

const { peerDependencies, peerDependenciesMeta = {} } = readPackageJson();
const NEST_PACKAGES = Object.keys(peerDependencies).filter((name) => peerDependenciesMeta[name]?.optional !== true);

const BASE = ['errors', 'utils'];
const CORE_FOLDERS = ['contract', 'api', 'runtime', 'handles', 'queue', 'reservations'].map((name) => `core/${name}`);
const CORE = [...BASE, ...CORE_FOLDERS, 'core'];
const BACKEND = [...BASE, 'core/contract'];
const CAS = [...BACKEND, 'backends/cas'];
const JOBS = ['jobs/records', 'jobs/schedules', 'jobs/engine'];
const DIAGNOSTICS = ['jobs/records', 'diagnostics/reports', 'diagnostics/survey'];
const BACKENDS_WITH_URL = ['etcd', 'mongodb', 'mysql', 'postgres', 'redis', 'sqlite', 'zookeeper'].map(
  (name) => `backends/${name}`,
);
const NEST = [...CORE, ...NEST_PACKAGES, 'interop'];
/** The files that define the lock service and find it in an application. Each imports only those before it. */
const SERVICE_FILES = [
  'lock.constants.ts',
  'lock-module-options.interface.ts',
  'module-options.util.ts',
  'lock.service.ts',
  'get-lock-service-token.util.ts',
  'lock-modules.util.ts',
];
const SERVICE = [...NEST, ...SERVICE_FILES];
/** The files that put LockModule together. Each imports only those before it. */
const MODULE_FILES = ['lock.providers.ts', 'lock.module-definition.ts', 'lock.module.ts', 'index.ts'];
const FEATURES = ['invocation', 'interceptors', 'scheduling', 'decorators', 'filters', 'discovery', 'shutdown'];

/** The layers and packages that each layer may import. A layer is a folder, or a file at the top of lib. */
const LAYERS: Readonly<Record<string, readonly string[]>> = {
  errors: [],
  utils: ['errors'],
  ...stack([...CORE_FOLDERS, 'core'], BASE),

  'backends/memory': BACKEND,
  // A backend looks beyond the contract only for the timeout of a call, the internal keys and the lease arithmetic.
  'backends/redis': [...BACKEND, 'core/runtime', 'ioredis', 'redis'],
  'backends/zookeeper': [...BACKEND, 'zookeeper'],
  'backends/cas': [...BACKEND, 'core/api', 'core/queue'],
  'backends/etcd': [...CAS, 'core/queue'],
  'backends/mongodb': [...CAS, 'mongodb'],
  'backends/shared-memory': CAS,
  'backends/sqlite': [...CAS, 'better-sqlite3'],
  'backends/sql': CAS,
  'backends/mysql': [...CAS, 'backends/sql', 'mysql2'],
  'backends/postgres': [...CAS, 'backends/sql', 'pg'],
  // The entry point for authors of backends.
  backends: CAS,

  // Transactions on SQLite are serialized with a lock in memory.
  transactions: [...CORE, 'backends/memory'],
  ...stack(JOBS, CORE),
  'diagnostics/reports': [...CORE, 'jobs/records'],
  'diagnostics/survey': [...CORE, 'jobs/records', 'diagnostics/reports'],
  // The command runs without Nest. No layer imports it, so it is in no bundle of an application.
  cli: [...CORE, ...DIAGNOSTICS, 'transactions', ...BACKENDS_WITH_URL, 'ioredis', 'mysql2', 'pg', 'redis'],

  interop: [...BASE, ...JOBS, ...NEST_PACKAGES, 'cron'],
  ...stack(SERVICE_FILES, [...NEST, 'diagnostics/reports']),
  // If a test has mocked the lock service, the locks are in memory.
  invocation: [...SERVICE, 'backends/memory'],
  interceptors: [...SERVICE, 'invocation'],
  scheduling: [...SERVICE, 'invocation', ...JOBS, 'diagnostics/reports'],
  decorators: [...SERVICE, 'invocation', 'scheduling'],
  discovery: [...SERVICE, 'invocation', 'interceptors', 'scheduling'],
  filters: SERVICE,
  shutdown: SERVICE,
  // The memory backend is the default of LockModule.
  ...stack(MODULE_FILES, [...SERVICE, ...FEATURES, 'backends/memory']),

  dashboard: [...SERVICE, ...DIAGNOSTICS],
  'integrations/nestjs-locks': CORE,
  'integrations/opentelemetry': [...SERVICE, 'diagnostics/reports', '@opentelemetry/api'],
  'integrations/terminus': [...SERVICE, 'invocation', '@nestjs/terminus'],
  testing: [...SERVICE, 'invocation', 'backends/memory'],
  'testing/conformance': [...CORE, 'backends/cas'],
};

const IMPORT = /^(?:import|export) (?:[^;']* from )?'([^']+)'|\bimport\((?:\/\*.*\*\/ )?'([^']+)'\)/gm;

/** What each file of lib imports, types included: the paths of files in lib, and the names of packages. */
const imports = new Map(
  Array.from(readSourceFiles('lib'), ([file, text]) => [
    file,
    Array.from(text.matchAll(IMPORT), ([, staticName = '', name = staticName]) =>
      name.startsWith('.') ? posix.join(posix.dirname(file), name).replace(/\.js$/, '.ts') : name,
    ),
  ]),
);

it('each layer of lib imports only the layers and packages that it may', () => {
  const all = [...imports].flatMap(([from, targets]) => targets.map((to) => ({ from, to })));
  expect(all.length).toBeGreaterThan(100);
  const forbidden = all.filter(({ from, to }) => {
    const [own, other] = [getLayer(from), getLayer(to)];
    return own !== other && !isBuiltin(to) && LAYERS[own]?.includes(other) !== true;
  });
  expect(forbidden).toEqual([]);
});

it('the layers have no import cycle', () => {
  expect(findCycles(new Map(Object.entries(LAYERS)))).toEqual([]);
});

it('the files have no import cycle, not even one of types', () => {
  expect(findCycles(imports)).toEqual([]);
});

it('the layers are exactly the folders of lib and the files at its top', () => {
  expect([...new Set([...imports.keys()].map(getLayer))].toSorted()).toEqual(Object.keys(LAYERS).toSorted());
});

it('the picture of the architecture shows every folder that is a layer', () => {
  const picture = readFileSync(join(ROOT, 'docs/drawings/folders.svg'), 'utf8');
  const names = Object.keys(LAYERS).flatMap((layer) => (layer.endsWith('.ts') ? [] : layer.split('/')));
  expect(names.filter((name) => !new RegExp(`[> ]${name}/?[< ]`).test(picture))).toEqual([]);
});

it('only interop imports a file of Nest that is not an entry point', () => {
  const files = [...imports].filter(([, targets]) => targets.some((name) => /^@nestjs\/[^/]+\//.test(name)));
  expect(new Set(files.map(([file]) => getLayer(file)))).toEqual(new Set(['interop']));
});

it('each path of the lint rule for clocks matches a file, because the rule would silently stop to apply', () => {
  const config = readFileSync(join(ROOT, '.oxlintrc.json'), 'utf8');
  const patterns = Array.from(config.matchAll(/"lib\/([^"]+)"/g), ([, pattern]) => pattern!);
  expect(patterns.length).toBeGreaterThan(5);
  const files = [...imports.keys()];
  expect(patterns.filter((pattern) => !files.some((file) => file.startsWith(pattern.split('*')[0]!)))).toEqual([]);
});

/** Returns layers of which each may import `base` and the layers before it. */
function stack(layers: readonly string[], base: readonly string[]): Record<string, string[]> {
  return Object.fromEntries(layers.map((layer, index) => [layer, [...base, ...layers.slice(0, index)]]));
}

/** Returns the layer of a file of lib, or the name of a package. */
function getLayer(path: string): string {
  const [first = '', second] = path.split('/');
  if (!imports.has(path)) return first.startsWith('@') ? `${first}/${second}` : first;
  return `${first}/${second}` in LAYERS ? `${first}/${second}` : first;
}

/** Returns the cycles that a depth-first search finds in a directed graph. */
function findCycles(graph: ReadonlyMap<string, readonly string[]>): string[] {
  const cycles: string[] = [];
  const finished = new Set<string>();
  const visit = (node: string, path: readonly string[]): void => {
    if (path.includes(node)) cycles.push([...path.slice(path.indexOf(node)), node].join(' → '));
    else if (!finished.has(node)) {
      for (const next of graph.get(node) ?? []) visit(next, [...path, node]);
      finished.add(node);
    }
  };
  for (const node of graph.keys()) visit(node, []);
  return cycles;
}
