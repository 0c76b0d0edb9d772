// Prepares a fresh clone: installs the packages of package-lock.json, then builds dist from lib. Prints nothing if both
// are up to date. With the argument `install` it does not build.
import { spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join, posix, relative, resolve, sep } from 'node:path';

/** The folders of lib that the main entry loads. Each becomes one file, because Node takes its time for each file. */
const MAIN_FOLDERS = ['core', 'jobs', 'memory', 'nest', 'overlaps', 'reports'];

process.chdir(dirname(import.meta.dirname));

await unlessDone('install', ['package-lock.json'], () => {
  // No dependency needs its install script here, and one of them would send usage data.
  run('npm ci --include=dev --ignore-scripts --no-audit --no-fund --loglevel=error');
});

if (process.argv[2] !== 'install') {
  if (!existsSync('dist')) forget('build');
  const settings = ['package.json', 'package-lock.json', 'tools/prepare.mjs', 'tsconfig.json', 'tsconfig.build.json'];
  await unlessDone('build', [...settings, ...filesIn('lib')], async () => {
    // Complete before it replaces dist, because another process may be using dist, or building it, too.
    const [compiled, folder] = [`dist-${process.pid}-compiled`, `dist-${process.pid}`];
    process.on('exit', () => [compiled, folder].forEach((each) => rmSync(each, { recursive: true, force: true })));
    run(`node node_modules/typescript/bin/tsc -p tsconfig.build.json --checkers 1 --outDir ${compiled}`);
    embedPage(compiled);
    await writeCode(await joinModules(compiled), folder);
    copyDeclarations(compiled, folder);
    rmSync('dist', { recursive: true, force: true });
    renameSync(folder, 'dist');
  });
}

/** Returns the modules that `exports` of package.json names, such as `redis/index`. */
function entries() {
  const targets = Object.values(JSON.parse(readFileSync('package.json', 'utf8')).exports);
  return targets.flatMap((target) => /^\.\/dist\/(.+)\.js$/.exec(target.default)?.[1] ?? []);
}

/** Puts the files of the dashboard page into the code, because a bundle of an application has no other files. */
function embedPage(folder) {
  const page = readdirSync('lib/dashboard/page').map((name) => [
    name,
    readFileSync(`lib/dashboard/page/${name}`, 'utf8'),
  ]);
  const source = JSON.stringify(Object.fromEntries(page), null, 2);
  writeFileSync(`${folder}/dashboard/page-source.js`, `export const PAGE_SOURCE = ${source};\n`);
}

/** Joins the modules into a file for each entry, and files that entries share. No entry loads the client of another one. */
async function joinModules(compiled) {
  const { rollup } = await import('rollup');
  const partsOf = (path) => relative(compiled, path).split(sep);
  const bundle = await rollup({
    input: Object.fromEntries(entries().map((entry) => [entry, resolve(compiled, `${entry}.js`)])),
    external: (name, importer, isResolved) => importer !== undefined && !isResolved && !name.startsWith('.'),
    treeshake: false,
    // The value of `this`, which the helpers of TypeScript read.
    context: '(void 0)',
    onwarn({ code, message }) {
      if (code !== 'CIRCULAR_DEPENDENCY') throw new Error(message);
    },
  });
  const { output } = await bundle.generate({
    manualChunks: (path) => MAIN_FOLDERS.find((name) => name === partsOf(path)[0]),
    chunkFileNames: ({ name, moduleIds }) =>
      `chunks/${MAIN_FOLDERS.includes(name) ? `${name}.js` : partsOf(moduleIds.at(-1)).join('-')}`,
    hoistTransitiveImports: false,
    minifyInternalExports: false,
  });
  return output;
}

/**
 * Writes each file as an ES module and as a CommonJS module, which only Jest needs (docs/adr/0022). Names and lines stay, so a
 * stack trace needs no source map. Only the comments for webpack are kept, because editors show those of the declarations.
 */
async function writeCode(files, folder) {
  const { transformSync } = await import('@swc/core');
  const minify = { compress: false, mangle: false, format: { comments: { regex: '^ webpack[A-Z]' } } };
  const options = { swcrc: false, jsc: { target: 'es2022', keepClassNames: true, minify } };
  for (const { fileName, code } of files) {
    const write = (path, type) =>
      writeFileSync(withFolder(path), transformSync(code, { ...options, module: { type } }).code);
    write(join(folder, fileName), 'es6');
    write(join(folder, 'commonjs', fileName), 'commonjs');
  }
  writeFileSync(`${folder}/commonjs/package.json`, '{ "type": "commonjs" }\n');
}

/** Copies the declarations that the entries need. CommonJS has its own, because TypeScript takes the kind from the folder. */
function copyDeclarations(compiled, folder) {
  const modules = new Set(entries());
  // The loop also visits what it adds.
  for (const module of modules) {
    const source = join(compiled, `${module}.d.ts`);
    for (const kind of ['', 'commonjs']) copyFileSync(source, withFolder(join(folder, kind, `${module}.d.ts`)));
    for (const [, path] of readFileSync(source, 'utf8').matchAll(/(?:from |import[ (])['"](\.[^'"]+)\.js['"]/g)) {
      modules.add(posix.join(posix.dirname(module), path));
    }
  }
}

/** Creates the folder of a file, and returns the path of the file. */
function withFolder(path) {
  mkdirSync(dirname(path), { recursive: true });
  return path;
}

/**
 * Does the work unless it was done for the same inputs. A stamp file has the digest of the inputs. It is in
 * node_modules, so a new installation causes a new build.
 */
async function unlessDone(what, inputs, work) {
  const hash = createHash('sha256').update(`${process.platform} ${process.arch}`);
  for (const file of inputs) hash.update(`\0${file}\0`).update(readFileSync(file));
  const digest = hash.digest('hex');
  if (existsSync(stampOf(what)) && readFileSync(stampOf(what), 'utf8') === digest) return;

  forget(what);
  console.error(`prepare: ${what}`);
  await work();
  writeFileSync(withFolder(stampOf(what)), digest);
}

function forget(what) {
  rmSync(stampOf(what), { force: true });
}

function stampOf(what) {
  return join('node_modules/.prepared', what);
}

function filesIn(folder) {
  const paths = readdirSync(folder, { recursive: true }).map((name) => join(folder, name));
  return paths.filter((path) => statSync(path).isFile()).toSorted();
}

/** Runs a command. Shows its stderr, and its stdout only if it fails. */
function run(command) {
  const { status, stdout } = spawnSync(command, { shell: true, stdio: ['ignore', 'pipe', 'inherit'] });
  if (status === 0) return;
  process.stderr.write(stdout);
  console.error(`prepare: failed: ${command}`);
  process.exit(1);
}
