// The second step of "npm run build": bundles the output of tsc into dist, as ES modules and as CommonJS.
// An entry point loads only a few files, because Node.js needs time for each file that it loads.
import { readdirSync, readFileSync, rmSync } from 'node:fs';
import { basename, posix, relative, resolve, sep } from 'node:path';
import { transformSync } from '@swc/core';

/** The `outDir` of tsconfig.build.json. */
const COMPILED = 'dist-tsc';
/** The chunks that several entries share, and the modules that each of them contains. */
const SHARED_CHUNKS = {
  core: /^(core|errors|utils)\//,
  diagnostics: /^features\/(diagnostics\/reports|jobs\/records)\//,
  memory: /^backends\/memory\//,
  nest: /^((?!index)[^/]+$|(decorators|discovery|filters|interceptors|interop|invocation|logging|shutdown)\/|features\/(diagnostics\/[^/]+$|(jobs|transactions\/(discovery|interop))\/))/,
  survey: /^features\/diagnostics\/survey\//,
};
/** The relative path of an import in a declaration file. */
const RELATIVE_IMPORT = /(?<=(?:from |import[ (])['"])\.[^'"]+(?=\.js['"])/g;
/** A private member in a declaration file, with its comment. */
const PRIVATE_MEMBER = /^(?: +\/\*\*(?:(?!\*\/)[^])*\*\/\n)? +private (?!constructor).*;\n/gm;

const packageJson = JSON.parse(readFileSync('package.json', 'utf8'));
/** The entry points: `nestjs-locked`, and `nestjs-locked/<name>` for each file in lib/entries. */
const ENTRIES = ['index', ...readdirSync('lib/entries').map((file) => `entries/${basename(file, '.ts')}`)];
/** The module that `bin` in package.json names. Nothing imports it, so it needs no types and no CommonJS copy. */
const COMMAND = 'features/cli/main';
const getPathInLib = (path) => relative(COMPILED, path).split(sep).join('/');

export default {
  input: Object.fromEntries([...ENTRIES, COMMAND].map((entry) => [entry, resolve(COMPILED, `${entry}.js`)])),
  external: (name, importer, isResolved) => importer !== undefined && !isResolved && !name.startsWith('.'),
  treeshake: false,
  // The value of a top-level `this`, which TypeScript's decorator helpers read.
  context: '(void 0)',
  onwarn({ message }) {
    throw new Error(message);
  },
  plugins: [cleanFolders(), embedDashboardPage(), embedVersion(), emitBothModuleFormats(), emitDeclarations()],
  output: {
    dir: 'dist',
    manualChunks: (path) => Object.keys(SHARED_CHUNKS).find((name) => SHARED_CHUNKS[name].test(getPathInLib(path))),
    chunkFileNames: ({ name, moduleIds }) =>
      `chunks/${name in SHARED_CHUNKS ? `${name}.js` : getPathInLib(moduleIds.at(-1)).replaceAll('/', '-')}`,
    hoistTransitiveImports: false,
    minifyInternalExports: false,
  },
};

/** Removes the previous build before the new one is written, and the output of tsc afterwards. */
function cleanFolders() {
  return {
    name: 'clean-folders',
    renderStart: () => rmSync('dist', { recursive: true, force: true }),
    closeBundle: () => rmSync(COMPILED, { recursive: true, force: true }),
  };
}

/** Puts the files of the dashboard page into the code, because an application that is bundled has no other files. */
function embedDashboardPage() {
  const folder = 'lib/features/dashboard/public';
  return {
    name: 'embed-dashboard-page',
    load(path) {
      if (path !== resolve(COMPILED, 'features/dashboard/assets.js')) return null;
      const files = readdirSync(folder).map((name) => [name, readFileSync(`${folder}/${name}`, 'utf8')]);
      return `export const ASSETS = ${JSON.stringify(Object.fromEntries(files), null, 2)};\n`;
    },
  };
}

/** Puts the version into the code, for the same reason. */
function embedVersion() {
  const source = `export const VERSION = ${JSON.stringify(packageJson.version)};\n`;
  return {
    name: 'embed-version',
    load: (path) => (path === resolve(COMPILED, 'utils/version.js') ? source : null),
  };
}

/**
 * Writes each chunk as an ES module and as a CommonJS module, which only Jest needs (docs/adr/0018). Names and line
 * breaks are kept, so a stack trace needs no source map. Comments are removed, except for those that webpack reads.
 */
function emitBothModuleFormats() {
  const minify = { compress: false, mangle: false, format: { comments: { regex: '^ webpack[A-Z]' } } };
  const options = { swcrc: false, jsc: { target: 'es2022', keepClassNames: true, minify } };
  const convert = (code, type) => transformSync(code, { ...options, module: { type } }).code;
  return {
    name: 'emit-both-module-formats',
    generateBundle(_, bundle) {
      for (const chunk of Object.values(bundle)) {
        if (chunk.name !== COMMAND) {
          const source = convert(chunk.code, 'commonjs');
          this.emitFile({ type: 'asset', fileName: `commonjs/${chunk.fileName}`, source });
        }
        chunk.code = convert(chunk.code, 'es6');
      }
      this.emitFile({ type: 'asset', fileName: 'commonjs/package.json', source: '{ "type": "commonjs" }\n' });
    },
  };
}

/**
 * Copies the declaration files that the entry points import, without private members. CommonJS gets its own copies,
 * because TypeScript takes the module format from the folder.
 */
function emitDeclarations() {
  return {
    name: 'emit-declarations',
    generateBundle() {
      const modules = new Set(ENTRIES);
      // The loop also visits the modules that it adds to the set.
      for (const module of modules) {
        const source = readFileSync(`${COMPILED}/${module}.d.ts`, 'utf8').replace(PRIVATE_MEMBER, '');
        for (const [path] of source.matchAll(RELATIVE_IMPORT)) modules.add(posix.join(posix.dirname(module), path));
        for (const folder of ['', 'commonjs/']) {
          this.emitFile({ type: 'asset', fileName: `${folder}${module}.d.ts`, source });
        }
      }
    },
  };
}
