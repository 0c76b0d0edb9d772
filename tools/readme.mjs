// Checks that each code block of the documentation is a copy of a region of a file that CI compiles and runs. The line
// above the block names the region, `<!-- from docs/snippets/a.ts#name -->`. In the file, the region is between the
// lines `// #region name` and `// #endregion`.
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
if (process.exitCode !== 1) console.log(`${blocks} blocks ${write ? 'are cut' : 'are as cut'} from files that CI runs`);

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
    problems.push(`${start}: a block of code without a source: put <!-- from a-file#a-region --> above it`);
    return block;
  }
  try {
    const expected = readRegion(source.path, source.region).map((line) => (line === '' ? '' : indent + line));
    if (!write && expected.join('\n') !== block.join('\n')) {
      const where = `${source.path}#${source.region}`;
      problems.push(`${start}: the block differs from ${where}: run node tools/readme.mjs --write`);
    }
    return expected;
  } catch (error) {
    problems.push(`${start}: ${error.message}`);
    return block;
  }
}

function parseSourceComment(line) {
  return /^\s*<!-- from (?<path>[^\s#]+)(?:#(?<region>\S+))? -->\s*$/.exec(line)?.groups;
}

function findPreviousLine(index) {
  return pageLines.slice(0, index).findLast((line) => line.trim() !== '') ?? '';
}

function findNextLine(index) {
  return pageLines.slice(index + 1).find((line) => line.trim() !== '') ?? '';
}

/** Returns the lines of a region without their common indentation. */
function readRegion(path, name) {
  const where = `${path}#${name}`;
  if (!/^(sample|docs\/snippets|test\/package\/migration)\//.test(path) || path.includes('..'))
    throw new Error(`${where}: only what is under sample/, docs/snippets/ and test/package/migration/ is run`);
  if (!existsSync(join(root, path))) throw new Error(`${where}: there is no such file`);
  const lines = readFileSync(join(root, path), 'utf8').split('\n');
  if (name === undefined) return [`// ${basename(path)}`, ...lines.slice(0, -1)];
  const starts = lines.flatMap((line, index) => (line.trim() === `// #region ${name}` ? [index + 1] : []));
  if (starts.length === 0) throw new Error(`${where}: the file has no "// #region ${name}"`);
  if (starts.length > 1) throw new Error(`${where}: the file has more than one region of that name`);
  const length = lines.slice(starts[0]).findIndex((line) => line.trim() === '// #endregion');
  if (length === -1) throw new Error(`${where}: no "// #endregion" follows`);

  const region = lines.slice(starts[0], starts[0] + length);
  if (region.some((line) => line.trim().startsWith('// #region'))) throw new Error(`${where}: regions do not nest`);
  const margin = Math.min(...region.filter((line) => line.trim() !== '').map((line) => line.search(/\S/)));
  return region.map((line) => line.slice(margin));
}
