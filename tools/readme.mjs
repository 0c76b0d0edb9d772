// Checks that each code block of the documentation is a copy of a whole file that CI compiles and runs. The line above
// the block names the file: `<!-- from docs/snippets/guide/wallets.service.ts -->`. The first line of the block is a
// comment with the name of the file.
//
//   node tools/readme.mjs [--write] [file]
//
// Without a file, it checks README.md and all pages in docs that have such a line. It reports the blocks that differ,
// and `--write` updates them. A block of code without a source is an error.
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';

const root = dirname(import.meta.dirname);
const { write, files } = readArguments(process.argv.slice(2));
let blocks = 0;
/** The lines of the current page, and its problems. */
let pageLines = [];
let problems = [];

for (const file of files) {
  pageLines = readFileSync(file, 'utf8').split('\n');
  problems = [];
  const updatedLines = updateBlocks();
  if (write && updatedLines.join('\n') !== pageLines.join('\n')) writeFileSync(file, updatedLines.join('\n'));
  for (const problem of problems) console.error(`${file}:${problem}`);
  if (problems.length > 0) process.exitCode = 1;
}
if (process.exitCode !== 1)
  console.log(`${blocks} blocks ${write ? 'were copied from' : 'are copies of'} files that CI runs`);

/** Returns the lines of the page with updated blocks. */
function updateBlocks() {
  const updatedLines = [];
  for (let at = 0; at < pageLines.length; at++) {
    const line = pageLines[at];
    updatedLines.push(line);
    const fence = /^( *)(`{3,}|~{3,})\s*(\w*)/.exec(line);
    if (!fence) continue;

    const [, indent, ticks, language] = fence;
    const start = at + 1;
    const closing = pageLines.findIndex((other, index) => index >= start && other.trim() === ticks);
    const end = closing === -1 ? pageLines.length : closing;
    const block = pageLines.slice(start, end);
    updatedLines.push(...(isCode(language) ? getExpectedBlock(start, indent, block) : block));
    at = end - 1;
    // Skips the closing fence, which would be taken for an opening one.
    if (end < pageLines.length) updatedLines.push(pageLines[(at = end)]);
  }
  for (const [index, line] of pageLines.entries()) {
    if (parseSourceComment(line) && !/^ *(`{3,}|~{3,})/.test(findNextLine(index))) {
      problems.push(`${index + 1}: ${line.trim()} stands above no block`);
    }
  }
  return updatedLines;
}

function readArguments(args) {
  const unknown = args.filter((argument) => argument.startsWith('-') && argument !== '--write');
  const named = args.filter((argument) => !argument.startsWith('-'));
  if (unknown.length > 0 || named.length > 1) {
    console.error('usage: node tools/readme.mjs [--write] [file]');
    process.exit(2);
  }
  return { write: args.includes('--write'), files: named.length > 0 ? [resolve(named[0])] : findPages() };
}

function findPages() {
  const docs = readdirSync(join(root, 'docs'), { recursive: true }).filter((name) => name.endsWith('.md'));
  const pagesWithSources = docs
    .map((name) => join(root, 'docs', name))
    .filter((page) => /^<!-- from /m.test(readFileSync(page, 'utf8')));
  return [join(root, 'README.md'), ...pagesWithSources.toSorted()];
}

function isCode(language) {
  return ['ts', 'typescript', 'tsx', 'mts', 'js', 'javascript', 'mjs'].includes(language.toLowerCase());
}

/** Returns the lines that the block should have. */
function getExpectedBlock(start, indent, block) {
  blocks += 1;
  const source = parseSourceComment(findPreviousLine(start - 1));
  if (!source) {
    problems.push(`${start}: a block of code without a source: put <!-- from path/of/a/file --> above it`);
    return block;
  }
  try {
    const expected = readBlock(source).map((line) => (line === '' ? '' : indent + line));
    if (!write && expected.join('\n') !== block.join('\n')) {
      problems.push(`${start}: the block differs from ${source}: run node tools/readme.mjs --write`);
    }
    return expected;
  } catch (error) {
    problems.push(`${start}: ${error.message}`);
    return block;
  }
}

/** Returns the path that a line names as the source of a block, if it is such a line. */
function parseSourceComment(line) {
  return /^\s*<!-- from (\S+) -->\s*$/.exec(line)?.[1];
}

function findPreviousLine(index) {
  return pageLines.slice(0, index).findLast((line) => line.trim() !== '') ?? '';
}

function findNextLine(index) {
  return pageLines.slice(index + 1).find((line) => line.trim() !== '') ?? '';
}

/** Returns the lines of the block that shows a file. */
function readBlock(path) {
  if (!/^(sample|docs\/snippets|test\/compat\/packages\/migration)\//.test(path) || path.includes('..'))
    throw new Error(`${path}: CI runs only the files in sample/, docs/snippets/ and test/compat/packages/migration/`);
  if (!existsSync(join(root, path))) throw new Error(`${path}: there is no such file`);
  return [`// ${basename(path)}`, ...readFileSync(join(root, path), 'utf8').trimEnd().split('\n')];
}
