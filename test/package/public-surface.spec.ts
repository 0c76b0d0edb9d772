import { readFileSync, writeFileSync } from 'node:fs';
import { join, posix } from 'node:path';
import { describe, expect, it } from '@jest/globals';
import { readSourceFiles, readPackageJson } from '../support/source.js';

const SNAPSHOT = join(import.meta.dirname, 'public-surface.txt');
const files = readSourceFiles('lib');

/** Returns `type   Name` or `value  name` for each name that a file exports. All index files list their names. */
function exportsOf(path: string): string[] {
  const text = files.get(path)!;
  const reexported = Array.from(text.matchAll(/^export \* from '(.+)\.js'/gm), ([, from]) =>
    exportsOf(posix.join(posix.dirname(path), `${from}.ts`)),
  );
  const own = Array.from(text.matchAll(/^export (type )?\{([^}]+)\}/gm), ([, type, names]) =>
    Array.from(
      names!.matchAll(/(type )?(\w+),?/g),
      ([, each, name]) => `${(type ?? each) ? 'type ' : 'value'}  ${name}`,
    ),
  );
  return [...reexported, ...own].flat().toSorted();
}

/** 'nestjs-locked/memory' → 'memory/index.ts', for each entry point of package.json. */
const entries = Object.entries(readPackageJson().exports).flatMap(([subpath, target]): [string, string][] => {
  if (typeof target === 'string') return [];
  const file = target.default.replace(/^\.\/dist\//, '').replace(/\.js$/, '.ts');
  return [[`nestjs-locked${subpath.slice(1)}`, file]];
});

describe('the public surface', () => {
  it('equals the list in public-surface.txt, which UPDATE_SURFACE=1 updates', () => {
    const now = entries.map(([entry, file]) => `${[entry, ...exportsOf(file)].join('\n  ')}\n`).join('\n');
    if (process.env['UPDATE_SURFACE']) writeFileSync(SNAPSHOT, now);
    expect(now).toBe(readFileSync(SNAPSHOT, 'utf8'));
  });

  it.each(entries)('has the same values at run time as in the source: %s', async (entry, file) => {
    const values = exportsOf(file).filter((name) => name.startsWith('value'));
    expect(Object.keys((await import(entry)) as object).toSorted()).toEqual(values.map((name) => name.slice(7)));
  });
});
