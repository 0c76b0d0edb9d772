// node --import <this file> a.ts: compiles TypeScript file by file, as jest does, in processes that a test starts.
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { register } from 'node:module';
import { join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { isMainThread, threadId } from 'node:worker_threads';
import findEntrySource from './find-entry-source.cjs';
import { swcOptions } from './swc-options.mjs';

// Hooks run on a thread of their own, which loads this file, too.
if (isMainThread) {
  // Node.js 26 deprecates `register`, but Node.js 20 does not have its replacement.
  const { noDeprecation } = process;
  Reflect.set(process, 'noDeprecation', true);
  register(import.meta.url);
  Reflect.set(process, 'noDeprecation', noDeprecation);
}

/** Has the compiled files, because the tests start hundreds of processes. It goes with the installed compiler. */
const CACHE = join(import.meta.dirname, '../../../node_modules/.cache/typescript');

export async function resolve(specifier, context, next) {
  const entrySource = findEntrySource(specifier);
  // The benchmark measures the built package, which Node finds by the exports in package.json.
  if (entrySource !== undefined && !context.parentURL.includes('/bench/')) {
    return { url: pathToFileURL(entrySource).href, format: 'module', shortCircuit: true };
  }
  if (/^\.{1,2}\/.*\.js$/.test(specifier)) {
    const source = new URL(specifier.replace(/\.js$/, '.ts'), context.parentURL);
    if (existsSync(source)) return { url: source.href, format: 'module', shortCircuit: true };
  }
  // A sample may have installed packages of its own, but it must use the same Nest as lib.
  const isInSample = /\/sample\/[^/]+\/src\//.test(context.parentURL ?? '');
  return next(specifier, isInSample ? { ...context, parentURL: import.meta.url } : context);
}

export async function load(url, context, next) {
  if (!url.endsWith('.ts')) return next(url, context);
  const filename = fileURLToPath(url);
  const source = readFileSync(filename, 'utf8');
  const cached = join(
    CACHE,
    createHash('sha1')
      .update(JSON.stringify([swcOptions, filename, source]))
      .digest('hex'),
  );
  if (!existsSync(cached)) {
    const { transformSync } = await import('@swc/core');
    // Complete before it has its name, because other processes may read it.
    const own = `${cached}-${process.pid}-${threadId}`;
    mkdirSync(CACHE, { recursive: true });
    writeFileSync(own, transformSync(source, { ...swcOptions, filename }).code);
    renameSync(own, cached);
  }
  return { format: 'module', source: readFileSync(cached, 'utf8'), shortCircuit: true };
}
