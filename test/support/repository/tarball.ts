import { execFileSync } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { basename, dirname, join, posix, relative, sep } from 'node:path';

/** Extracts a tarball into the folder `package` beside it, and returns the paths of its files. */
export function unpack(tarball: string): string[] {
  // A relative name, because some versions of tar take the text before a colon as a host.
  execFileSync('tar', ['-xzf', basename(tarball)], { cwd: dirname(tarball) });
  const folder = join(dirname(tarball), 'package');
  return readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map(({ parentPath, name }) => relative(folder, join(parentPath, name)).replaceAll(sep, '/'));
}

/** Returns the links and pictures of a page, in Markdown and in HTML, except for those on the web. */
export function linksIn(page: string, text: string): { page: string; target: string; anchor: string | undefined }[] {
  const links = text
    .replace(/^ *```.*?^ *```/gms, '')
    .matchAll(/(?:\]\(|^\[.+\]: |\b(?:src|href)=")(?!https?:)([^\s)"]+)/gm);
  return Array.from(links, ([, link]) => {
    const [path, anchor] = link!.split('#');
    return { page, target: path ? posix.join(posix.dirname(page), path) : page, anchor };
  });
}
