import { readdirSync, readFileSync } from 'node:fs';
import { join, posix } from 'node:path';
import { expect, it } from '@jest/globals';
import { readPackageJson, readSourceFiles, ROOT } from '../support/repository/source.js';

/** The entry points that a minor version may change. See docs/versions.md. */
const EXPERIMENTAL = ['./backend', './conformance', './nestjs-locks', './shared-memory'];

/** The exports of the other entry points that a minor version may change. */
const EXPERIMENTAL_EXPORT =
  /^(JobScheduler|ScheduledJobOptions|ReserveManyResult|ReservationTargets|LockDashboardModule)$/;

const RE_EXPORT = /^export (?:type )?(?:\*|\{([^}]+)\}) from '([^']+)\.js'/gm;
const DECLARATION = /^(\/\*\*(?:(?!\*\/)[^])*\*\/\n)?(?:@.*\n)*export (?:abstract |async )?\w+ (\w+)/gm;

const sources = readSourceFiles('lib');

/** Returns the docstring of each export of a file of lib, by the name of the export. */
function findDocstrings(file: string): Map<string, string | undefined> {
  const text = sources.get(file) ?? '';
  // An overloaded function has the docstring of its first signature.
  const declarations = Array.from(text.matchAll(DECLARATION)).toReversed();
  const docstrings = new Map<string, string | undefined>(
    declarations.map(([, docstring = '', name]) => [name!, docstring]),
  );
  for (const [, list, path] of text.matchAll(RE_EXPORT)) {
    const imported = findDocstrings(posix.join(posix.dirname(file), `${path}.ts`));
    for (const name of list?.match(/\w+(?= *(,|\s*$))/g) ?? imported.keys()) docstrings.set(name, imported.get(name));
  }
  return docstrings;
}

const entries = Object.entries(readPackageJson().exports).flatMap(([subpath, target]) =>
  typeof target === 'string' ? [] : [{ subpath, file: target.default.replace(/^\.\/dist\/(.+)\.js$/, '$1.ts') }],
);

it.each(entries)(
  'the exports of $subpath have the tag @experimental exactly if they are experimental',
  ({ subpath, file }) => {
    const docstrings = [...findDocstrings(file)];
    expect(docstrings).not.toEqual([]);
    const wrong = docstrings.filter(
      ([name, docstring]) =>
        docstring === undefined ||
        /@experimental \w/.test(docstring) !== (EXPERIMENTAL.includes(subpath) || EXPERIMENTAL_EXPORT.test(name)),
    );
    expect(wrong.map(([name]) => name)).toEqual([]);
  },
);

it.each(entries)('a page for users names each class, function and constant of $subpath', ({ file }) => {
  const pages = ['docs', 'docs/backends', 'docs/migration', 'docs/recipes'].flatMap((folder) =>
    readdirSync(join(ROOT, folder))
      .filter((name) => name.endsWith('.md') && name !== 'architecture.md')
      .map((name) => readFileSync(join(ROOT, folder, name), 'utf8')),
  );
  const words = new Set(pages.join('\n').match(/\w+/g));
  const types = new Set([...sources.values()].join('\n').match(/(?<=^export (?:type|interface) )\w+/gm));
  const names = [...findDocstrings(file).keys()];
  expect(names.filter((name) => !types.has(name) && !words.has(name))).toEqual([]);
});
