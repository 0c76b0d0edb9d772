import { createHash } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join, sep } from 'node:path';

let cached: { readonly fingerprint: string | undefined } | undefined;

/** Returns the fingerprint of this process's entry script. Only the first call reads the files. */
export function getFingerprint(): string | undefined {
  cached ??= { fingerprint: createFingerprint(process.argv[1]) };
  return cached.fingerprint;
}

/**
 * Returns a short hash of a script, or undefined if it cannot be read. A script in `node_modules` is ignored, because
 * it belongs to a tool that may start any application. The hash includes an `app.module.js` next to the script,
 * because the `main.js` that Nest generates is the same in every application.
 */
export function createFingerprint(entryScript: string | undefined): string | undefined {
  if (entryScript === undefined || entryScript.split(sep).includes('node_modules')) return undefined;
  // With `node dist/main` or `node dist`, the argument is not the full name of the file.
  for (const path of [entryScript, `${entryScript}.js`, join(entryScript, 'index.js')]) {
    try {
      const hash = createHash('sha256').update(readFileSync(path));
      const rootModule = join(dirname(path), 'app.module.js');
      if (existsSync(rootModule)) hash.update(readFileSync(rootModule));
      return hash.digest('hex').slice(0, 12);
    } catch {
      // Try the next name.
    }
  }
  return undefined;
}
