import { readFileSync } from 'node:fs';
import { join, posix } from 'node:path';
import { expect, it } from '@jest/globals';
import { readSourceFiles, ROOT } from '../support/repository/source.js';

const files = [...readSourceFiles('lib')];

/** Returns `file: text` for each match of a pattern in the files whose path starts with `folder`. */
function findMatches(pattern: RegExp, folder = ''): string[] {
  return files
    .filter(([path]) => path.startsWith(folder))
    .flatMap(([path, text]) => Array.from(text.matchAll(pattern), ([match]) => `${path}: ${match.trim()}`));
}

it('a file that exports classes is named after one of them', () => {
  const misnamed = files.filter(([path, text]) => {
    const words = posix.basename(path, '.ts').split(/[.-]/);
    const classes = Array.from(text.matchAll(/^export (?:abstract )?class (\w+)/gm), ([, name]) => name!.toLowerCase());
    return classes.length > 0 && !classes.some((name) => words.every((word) => name.includes(word)));
  });
  expect(misnamed.map(([path]) => path)).toEqual([]);
});

it('no comment is wider than the limit of the formatter, which does not wrap comments', () => {
  expect(findMatches(/^(?=.{121}) *(\/\/|\/?\*|-- ).*/gm)).toEqual([]);
});

it('no class of the core has a field that another class could write', () => {
  expect(findMatches(/^ {2}(public |protected )?\w+(: [^=;\n]+)? = .*[^,\n]$|^ +public \w+:/gm, 'core/')).toEqual([]);
});

it('each path of the lint rule for clocks matches a file, because the rule would silently stop to apply', () => {
  const config = readFileSync(join(ROOT, '.oxlintrc.json'), 'utf8');
  const patterns = Array.from(config.matchAll(/"lib\/([^"]+)"/g), ([, pattern]) => pattern!);
  expect(patterns.length).toBeGreaterThan(5);
  expect(patterns.filter((pattern) => !files.some(([file]) => file.startsWith(pattern.split('*')[0]!)))).toEqual([]);
});
