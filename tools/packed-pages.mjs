// Adapts the pages to the package while `npm pack` or `npm publish` runs. The package has no tests, samples or source, so a link
// to a file that npm does not pack becomes text with the path of that file. With the argument `restore`, it undoes that.
import { execSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, posix } from 'node:path';

/** Has both texts of each changed page. Git ignores its folder. */
const CHANGES = 'dist-pages/changes.json';
/** Matches code, too, so that nothing in it is taken for a link. */
const CODE_OR_LINK =
  /^ *```.*?^ *```|`[^`]*`|\[((?:`[^`]*`|[^[\]`])*)\]\((?!\w+:|#)([^\s)#]+)[^\s)]*(?:\s+(['"]).*?\3)?\)/gms;

process.chdir(dirname(import.meta.dirname));

// Also before packing, because npm may have been stopped before it restored the pages.
restore();
if (process.argv[2] !== 'restore') adapt();

function adapt() {
  const report = execSync('npm pack --dry-run --json --ignore-scripts', { encoding: 'utf8' });
  const [{ files }] = Object.values(JSON.parse(report));
  const packed = files.map(({ path }) => path);
  const changes = packed
    .filter((path) => path.endsWith('.md'))
    .map((page) => ({ page, before: readFileSync(page, 'utf8') }))
    .map(({ page, before }) => ({ page, before, after: adapted(page, before, packed) }))
    .filter(({ before, after }) => after !== before);
  mkdirSync(dirname(CHANGES), { recursive: true });
  writeFileSync(CHANGES, JSON.stringify(changes));
  for (const { page, after } of changes) writeFileSync(page, after);
}

function adapted(page, text, packed) {
  // A frame shows a part of the site.
  return text.replace(/^<iframe.*?<\/iframe>\n+/gms, '').replace(CODE_OR_LINK, (match, label, link) => {
    if (link === undefined) return match;
    const target = posix.join(posix.dirname(page), link);
    if (packed.includes(target)) return match;
    return label.replaceAll('`', '') === target
      ? `\`${target}\` (in the repository)`
      : `${label} (\`${target}\` in the repository)`;
  });
}

function restore() {
  if (!existsSync(CHANGES)) return;
  for (const { page, before, after } of JSON.parse(readFileSync(CHANGES, 'utf8'))) {
    // A page that has been edited since then stays as it is.
    if (existsSync(page) && readFileSync(page, 'utf8') === after) writeFileSync(page, before);
  }
  rmSync(dirname(CHANGES), { recursive: true });
}
