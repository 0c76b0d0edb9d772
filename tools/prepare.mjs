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
import { createRequire } from 'node:module';
import { dirname, join, relative } from 'node:path';

process.chdir(dirname(import.meta.dirname));

unlessDone('install', ['package-lock.json'], () => {
  // No dependency needs its install script here, and one of them would send usage data.
  run('npm ci --include=dev --ignore-scripts --no-audit --no-fund --loglevel=error');
});

if (process.argv[2] !== 'install') {
  if (!existsSync('dist')) forget('build');
  const settings = ['package-lock.json', 'tools/prepare.mjs', 'tsconfig.json', 'tsconfig.build.json'];
  unlessDone('build', [...settings, ...filesIn('lib')], () => {
    // Complete before it replaces dist, because another process may be using dist, or building it, too.
    const folder = `dist-${process.pid}`;
    process.on('exit', () => rmSync(folder, { recursive: true, force: true }));
    run(`node node_modules/typescript/bin/tsc -p tsconfig.build.json --checkers 1 --outDir ${folder}`);
    embedPage(folder);
    addCommonJs(folder);
    rmSync('dist', { recursive: true, force: true });
    renameSync(folder, 'dist');
  });
}

/** Puts the files of the dashboard page into the code, because a bundle of an application has no other files. */
function embedPage(folder) {
  const page = readdirSync('lib/dashboard/page').map((name) => [
    name,
    readFileSync(`lib/dashboard/page/${name}`, 'utf8'),
  ]);
  const source = JSON.stringify(Object.fromEntries(page), null, 2);
  writeFileSync(`${folder}/dashboard/page-source.js`, `export const PAGE_SOURCE = ${source};\n`);
  rmSync(`${folder}/dashboard/page-source.js.map`);
}

/**
 * Adds the same code as CommonJS modules. Node and bundlers use the ES modules, also for `require`. Jest cannot, so it
 * would need settings to compile them (docs/adr/0022).
 */
function addCommonJs(folder) {
  const { transformFileSync } = createRequire(import.meta.url)('@swc/core');
  const options = { swcrc: false, jsc: { target: 'es2022' }, module: { type: 'commonjs' } };
  for (const path of filesIn(folder).filter((name) => name.endsWith('.js'))) {
    const { code } = transformFileSync(path, options);
    const target = join(folder, 'commonjs', relative(folder, path));
    mkdirSync(dirname(target), { recursive: true });
    writeFileSync(target, code.replace(/^\/\/# sourceMappingURL=.*\n/m, ''));
    copyFileSync(path.replace(/js$/, 'd.ts'), target.replace(/js$/, 'd.ts'));
  }
  writeFileSync(`${folder}/commonjs/package.json`, '{ "type": "commonjs" }\n');
}

/**
 * Does the work unless it was done for the same inputs. A stamp file has the digest of the inputs. It is in
 * node_modules, so a new installation causes a new build.
 */
function unlessDone(what, inputs, work) {
  const hash = createHash('sha256').update(`${process.platform} ${process.arch}`);
  for (const file of inputs) hash.update(`\0${file}\0`).update(readFileSync(file));
  const digest = hash.digest('hex');
  if (existsSync(stampOf(what)) && readFileSync(stampOf(what), 'utf8') === digest) return;

  forget(what);
  console.error(`prepare: ${what}`);
  work();
  mkdirSync(dirname(stampOf(what)), { recursive: true });
  writeFileSync(stampOf(what), digest);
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
