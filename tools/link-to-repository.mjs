// Prepares the pages for a release. A link to a file that the package leaves out, such as a test or a sample, becomes
// a link to the repository. The pages are changed in place, so do not commit the result.
//
//   node tools/link-to-repository.mjs https://github.com/OWNER/NAME/blob/TAG
import { execSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { dirname, join, posix } from 'node:path';

/** Matches a block of code, or captures the path of a relative link. */
const CODE_OR_LINK = /^ *```.*?^ *```|(?<=\]\(|^\[[^\]\n]+\]: )(?!\w+:)([^\s)#]+)/gms;

const root = dirname(import.meta.dirname);
const [url] = process.argv.slice(2);
if (!URL.canParse(url)) {
  console.error('Pass the address of the files of this version, such as https://github.com/OWNER/NAME/blob/TAG.');
  process.exit(1);
}

const [{ files }] = JSON.parse(execSync('npm pack --dry-run --json --ignore-scripts', { cwd: root, encoding: 'utf8' }));
const packed = files.map(({ path }) => path);
for (const page of packed.filter((path) => path.endsWith('.md'))) {
  const file = join(root, page);
  const text = readFileSync(file, 'utf8').replace(CODE_OR_LINK, (match, link) => {
    if (link === undefined) return match;
    const target = posix.join(posix.dirname(page), link);
    return packed.includes(target) ? link : `${url}/${target}`;
  });
  writeFileSync(file, text);
}
