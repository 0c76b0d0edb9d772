import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join, posix } from 'node:path';
import { describe, expect, it } from '@jest/globals';
import { resolveManagerOptions } from '../../lib/core/api/options.js';
import * as core from '../../lib/core/index.js';
import { MemoryBackend } from '../../lib/entries/memory.js';
import { wrapBackendError } from '../../lib/errors/lock-backend.error.js';
import { LOSS_DESCRIPTIONS, type LossReason, describeLeaseExpiry } from '../../lib/errors/lock-lost.error.js';
import { withDocsLink } from '../../lib/errors/messages.js';
import { findAnchors, readSourceFiles, readPackageJson, ROOT } from '../support/repository/source.js';

const names = readdirSync(join(ROOT, 'docs'), { recursive: true, encoding: 'utf8' });
const pages = names
  .filter((name) => name.endsWith('.md') && !name.includes('node_modules'))
  .map((name) => `docs/${name.replaceAll('\\', '/')}`);
const samples = readdirSync(join(ROOT, 'sample')).filter((name) => /^\d/.test(name));
const samplePages = samples.map((name) => `sample/${name}/README.md`);

const read = (path: string): string => readFileSync(join(ROOT, path), 'utf8');
const headingsOf = (file: string): string[] => findAnchors(readFileSync(file, 'utf8'));

describe('the links of', () => {
  const links = (page: string): string[] =>
    Array.from(readFileSync(join(ROOT, page), 'utf8').matchAll(/\]\((?!https?:)([^\s)]+)/g), ([, link]) => link!);

  it.each(['README.md', 'AGENTS.md', 'CHANGELOG.md', 'CONTRIBUTING.md', 'SECURITY.md', ...pages, ...samplePages])(
    '%s lead to files and headings that exist',
    (page) => {
      for (const link of links(page)) {
        const [path, heading] = link.split('#');
        const target = path === '' ? join(ROOT, page) : join(ROOT, dirname(page), path!);
        expect([link, existsSync(target)]).toEqual([link, true]);
        if (heading !== undefined) expect(headingsOf(target)).toContain(heading);
      }
    },
  );
});

/** Returns the links of a text that name a page of the installed package, and lead nowhere. */
function findBrokenPackageLinks(text: string): string[] {
  return Array.from(text.matchAll(/(nestjs-locked\/)?(docs\/[\w/-]+\.md)(?:#([\w-]+))?/g))
    .filter(([, packageName, page, heading]) => {
      if (packageName === undefined || !pages.includes(page!)) return true;
      return heading !== undefined && !headingsOf(join(ROOT, page!)).includes(heading);
    })
    .map(([link]) => link);
}

it('each link in a message names the package, a page and a heading that exist', () => {
  const code = [...readSourceFiles('lib').values()].join('\n').replaceAll(/\/\*.*?\*\/|^ *\/\/.*?$/gms, '');
  const sections = code.matchAll(/withDocsLink\((?:(?!\);\n).)*, *\s*'([\w-]+)',?\s*\)/gs);
  const links = Array.from(sections, ([, section]) => withDocsLink('', section!));
  expect(links).toEqual(expect.arrayContaining([withDocsLink('', 'two-copies'), withDocsLink('', 'closed')]));
  expect(findBrokenPackageLinks([code, ...links].join('\n'))).toEqual([]);
});

it.each(samplePages)('the links of %s work in a copy of the sample', (page) => {
  expect(read(page)).not.toContain('](../');
  expect(findBrokenPackageLinks(read(page))).toEqual([]);
});

it('each snippet is shown by a page, named by a test, or imported by such a snippet', () => {
  const snippets = names
    .map((name) => `docs/${name.replaceAll('\\', '/')}`)
    .filter((path) => /^docs\/snippets\/.+\.\w+$/.test(path));
  const texts = [...['README.md', ...pages].map(read), ...readSourceFiles('test').values()];
  const named = texts.flatMap((text) => text.match(/docs\/snippets\/[\w./-]+/g) ?? []);
  // An import names a TypeScript file with the extension of its output.
  const toSource = (path: string): string => path.replace(/\.js$/, '.ts');
  const paths = new Set(named.map(toSource));
  // A test that names a folder uses all of its files.
  const used = new Set(snippets.filter((file) => [...paths].some((path) => `${file}/`.startsWith(`${path}/`))));
  // The loop also visits what it adds.
  for (const file of used) {
    for (const [, path] of read(file).matchAll(/(?:from |import |URL\()'(\.[^']+)'/g)) {
      const imported = toSource(posix.join(posix.dirname(file), path!));
      if (snippets.includes(imported)) used.add(imported);
    }
  }
  expect(snippets.length).toBeGreaterThan(50);
  expect(snippets.filter((file) => !used.has(file))).toEqual([]);
});

describe('docs/README.md', () => {
  it('lists every sample', () => {
    const list = read('docs/README.md');
    expect(samples.filter((name) => !list.includes(`(../sample/${name})`))).toEqual([]);
  });

  it('lists every page, so that the site has it in its menu', () => {
    const list = read('docs/README.md');
    // The site adds the pages for contributors itself, and two pages exist for the site only.
    const listed = pages.filter(
      (page) => !/^docs\/(adr\/|contributing\/|architecture|source\/|index|README)/.test(page),
    );
    expect(listed.length).toBeGreaterThan(15);
    for (const page of listed) expect(list).toContain(`](${page.replace('docs/', '')})`);
  });
});

it('only README shows the module for Redis', () => {
  const showsModule = (page: string): boolean => /LockModule\.forRootAsync\([^`]*new RedisBackend\(/.test(read(page));
  expect(['README.md', ...pages].filter(showsModule)).toEqual(['README.md']);
});

describe('README', () => {
  const readme = readFileSync(join(ROOT, 'README.md'), 'utf8');

  it('shows a chart with the figures of bench/RESULTS.md', () => {
    const { stdout } = spawnSync(process.execPath, [join(ROOT, 'tools/draw-benchmark.mjs')], { encoding: 'utf8' });
    expect(readFileSync(join(ROOT, 'docs/images/benchmark.svg'), 'utf8')).toBe(stdout);
  });

  it('quotes the longest waits of bench/RESULTS.md', () => {
    const [, own, other, node] = /was (\d+) ms, against (\d+) ms with redlock \(Redis, (.+?)\)/.exec(readme) ?? [];
    const [, section = ''] = read('bench/RESULTS.md').split(`## A busy key (${node})`);
    const rows = section.split('\n').map((line) => line.split('|').map((cell) => cell.trim()));
    const column = rows.map((cells) => cells.indexOf('longest wait, ms')).find((index) => index > 0) ?? 0;
    const readWait = (name: string) => Number.parseFloat(rows.find((cells) => cells[1] === name)?.[column] ?? '');
    expect(['nestjs-locked', 'redlock'].map((name) => readWait(name).toFixed())).toEqual([own, other]);
  });

  it('names the class of each backend that replicas can share', () => {
    const entries = [...readSourceFiles('lib/entries').values()].join('');
    const classes = entries.match(/(?<=^export \{ )(?!Cas|Memory|SharedMemory|Testing)\w+Backend\b/gm) ?? [];
    expect(classes).toContain('ZooKeeperBackend');
    expect(new Set(readme.match(/(?<=`)\w+Backend(?=`)/g))).toEqual(new Set(classes));
  });

  it('names only commands that exist', () => {
    const blocks = Array.from(readme.matchAll(/^```sh\n([\s\S]*?)^```$/gm), ([, block]) => block!.trim().split('\n'));
    // quick-start.spec.ts runs the lines with curl.
    const inText = readme.match(/(?<=`)npm [^`]+(?=`)/g) ?? [];
    const commands = [...blocks.flat(), ...inText].filter((command) => !command.startsWith('curl '));
    const names = commands.map((command) => /^npm (?:run )?([\w:-]+)/.exec(command)?.[1] ?? command);
    expect(names).toEqual(expect.arrayContaining(['install', 'start', 'test', 'break-the-lock']));
    for (const name of names) expect(['install', ...Object.keys(readPackageJson().scripts)]).toContain(name);
  });
});

it('the code blocks of README and docs are copied from files that CI runs', () => {
  const { status, stdout, stderr } = spawnSync(process.execPath, [join(ROOT, 'tools/readme.mjs')], {
    encoding: 'utf8',
  });
  const output = stdout + stderr;
  expect({ status, output }).toEqual({ status: 0, output: expect.stringMatching(/^[1-9]\d* blocks are copies/) });
});

describe('docs/errors.md', () => {
  it('shows messages as the code writes them', () => {
    const refused = new Error('connect ECONNREFUSED 127.0.0.1:6379');
    const page = readFileSync(join(ROOT, 'docs/errors.md'), 'utf8');
    for (const { message } of [
      new core.LockNotAcquiredError('order:42', { waitedMs: 303, ahead: 1 }),
      new core.LockLostError(
        'order:42',
        'lease-expired',
        describeLeaseExpiry({ lateMs: 11_200, unconfirmedMs: 13_000 }),
      ),
      wrapBackendError(refused, { key: 'order:42', backend: 'redis' }),
    ]) {
      expect(page).toContain(`\n${message}\n`);
    }
  });

  const reasons = Object.keys(LOSS_DESCRIPTIONS) as LossReason[];

  it('has the heading that each message names, and one for each class', () => {
    const refused = new core.LockBackendError(undefined, 'redis: out of memory');
    const all = [
      new core.LockNotAcquiredError('order:42', { waitedMs: 0, ahead: 1 }),
      new core.LockReentrancyError('order:42', 'Set reentrant: true.'),
      wrapBackendError(refused, { key: 'order:42', backend: 'redis' }),
      ...reasons.map((reason) => new core.LockLostError('order:42', reason)),
    ];
    const named = all.map(({ message }) => {
      const [, text, page, heading] = /^(.+) \(see nestjs-locked\/([\w/]+\.md)#([\w-]+)\)$/.exec(message) ?? [];
      expect([text, page]).toEqual([expect.not.stringContaining('(see'), 'docs/errors.md']);
      return heading;
    });
    expect(new Set(named).size).toBe(3 + reasons.length);
    const classes = Object.keys(core).filter((name) => /^Lock\w+Error$/.test(name));
    expect(classes.length).toBeGreaterThan(4);
    expect(headingsOf(join(ROOT, 'docs/errors.md'))).toEqual(
      expect.arrayContaining([...named, ...classes.map((name) => name.toLowerCase())]),
    );
  });
});

describe('the tables of docs/options.md', () => {
  const options = readFileSync(join(ROOT, 'docs/options.md'), 'utf8');
  const documents: [string, string[]][] = [
    ['LockModule', ['LockManagerOptions', 'LockModuleOptions', 'LockModuleExtras']],
    ['Lock options', ['AcquireOptions', 'RunOptions']],
    ['Decorator and interceptor options', ['LockedOptions', 'LockInterceptorOptions']],
  ];

  it.each(documents)('list exactly the options of the code: %s', (heading, interfaces) => {
    const members = interfaces.flatMap((name) => membersOf(name));
    expect([...tableUnder(heading).keys()].toSorted()).toEqual([...new Set(members)].toSorted());
  });

  it('list exactly the entry points of the package', () => {
    const entryPoints = Object.keys(readPackageJson().exports).filter((path) => path !== './package.json');
    const rows = options.split('## Exports\n')[1]!.matchAll(/^\| `(nestjs-locked[^`]*)`/gm);
    const listed = Array.from(rows, ([, name]) => name!.replace('nestjs-locked', '.'));
    expect(listed.toSorted()).toEqual(entryPoints.toSorted());
  });

  it('list the defaults of the code', () => {
    const table = tableUnder('LockModule');
    const all = Object.entries(resolveManagerOptions({ backend: new MemoryBackend() }));
    const defaults = all.filter(([, value]) => typeof value === 'number');
    expect(defaults.length).toBeGreaterThan(0);
    for (const [option, value] of defaults) expect(`${option}: ${table.get(option)}`).toBe(`${option}: ${value}`);
  });

  /** Returns the cells of the second column, by those of the first one. */
  function tableUnder(heading: string): Map<string, string> {
    const [, section = ''] = options.split(`## ${heading}\n`);
    const rows = section.split('\n#')[0]!.matchAll(/^\| `(\w+)` +\| (.*?) +\|/gm);
    return new Map([...rows].map(([, option, value]) => [option!, value!]));
  }

  /** Returns the members of an interface of lib, without inherited ones. */
  function membersOf(name: string): string[] {
    const all = [...readSourceFiles('lib').values()].join('\n');
    const [, body] = new RegExp(`^export interface ${name}\\b[^{]*\\{\n(.*?)^\\}`, 'ms').exec(all)!;
    return Array.from(body!.matchAll(/^ {2}(?:readonly )?(\w+)\??[:(]/gm), ([, member]) => member!);
  }
});
