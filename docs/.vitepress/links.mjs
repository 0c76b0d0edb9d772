// The pages link to each other, and to tests, samples and source files, as the repository needs it. These functions
// make the same links work on the site: each file outside of docs gets a page under /source.
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { dirname, join, posix, relative } from 'node:path';

const ROOT = dirname(dirname(import.meta.dirname));
const SOURCE = 'source/';
/** The pages of the site that have another name there. */
const RENAMED = { 'start.md': 'README.md', 'pages.md': 'docs/README.md' };

/** What a sample leaves in its folder when it runs. */
const GENERATED = /^(node_modules|dist|package-lock\.json)/;

/** Returns the anchor of a heading as GitHub creates it. */
export function anchorOf(heading) {
  return heading
    .trim()
    .toLowerCase()
    .replace(/[^\p{L}\p{N}_\- ]/gu, '')
    .replaceAll(' ', '-');
}

/** A plugin of markdown-it that changes the links of a page into those of the site. */
export function linkToPages(markdown) {
  markdown.core.ruler.push('links-of-the-site', ({ tokens, env }) => {
    for (const token of tokens.flatMap(({ children }) => children ?? [])) {
      const attribute = { link_open: 'href', image: 'src' }[token.type];
      const link = token.attrGet(attribute);
      if (!link || /^(\w+:|#|\/)/.test(link)) continue;
      token.attrSet(attribute, attribute === 'href' ? siteLink(env.relativePath, link) : imageLink(env, link));
    }
  });
}

/** Returns the files outside of docs to which the pages link, each with the text of its page. */
export function linkedSources() {
  const docs = readdirSync(join(ROOT, 'docs'), { recursive: true }).map((name) => `docs/${name}`);
  const paths = new Set(docs.filter((path) => /^docs\/(?!source\/)(?!.*node_modules).*\.md$/.test(path)));
  // The loop also visits what it adds.
  for (const path of paths) if (path.endsWith('.md')) for (const link of linksOf(path)) paths.add(link);
  const sources = [...paths].filter((path) => !path.startsWith('docs/') && path !== RENAMED['start.md']);
  return sources.map((path) => ({ params: { path: unhide(path).replace(/\.md$/, '') }, content: pageOf(path) }));
}

/** The upload to GitHub Pages leaves out names that begin with a dot, such as `.github`. */
function unhide(path) {
  return path.replace(/^\./, '');
}

function linksOf(page) {
  const links = readFileSync(join(ROOT, page), 'utf8').matchAll(/(?<!!\[[^\]]*)\]\((?!\w+:|#)([^\s)#]+)/g);
  return Array.from(links, ([, link]) => posix.join(posix.dirname(page), link));
}

/** Returns the address on the site of what a page links to. */
export function siteLink(page, link) {
  const [path, hash = ''] = link.split(/(?=#)/);
  const target = posix.join(posix.dirname(fileOf(page)), path);
  const renamed = Object.entries(RENAMED).find(([, file]) => file === target)?.[0];
  const url = target.startsWith('docs/')
    ? target.slice('docs/'.length)
    : SOURCE + unhide(target).replace(/(\.md)?$/, '.md');
  return `/${renamed ?? url.replace(/\/README\.md$/, '/index.md')}${hash}`;
}

/** The image stays where it is, but the page of a file under /source is in another folder than the file. */
function imageLink({ path, realPath = path, relativePath }, link) {
  const page = relativePath.startsWith(SOURCE) ? path : realPath;
  return relative(dirname(page), join(ROOT, dirname(fileOf(relativePath)), link)).replace(/^(?!\.)/, './');
}

/** Returns the path of the file that a page of the site shows. */
function fileOf(page) {
  if (!page.startsWith(SOURCE)) return RENAMED[page] ?? `docs/${page}`;
  const path = page.slice(SOURCE.length);
  return existsSync(join(ROOT, path)) ? path : path.replace(/\.md$/, '');
}

function pageOf(path) {
  const file = join(ROOT, path);
  if (path.endsWith('.md')) return readFileSync(file, 'utf8');
  if (!statSync(file).isDirectory()) return `# ${posix.basename(path)}\n\n${blockOf(file)}`;
  const files = readdirSync(file, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile());
  const parts = files
    .map((entry) => join(entry.parentPath, entry.name))
    .filter((part) => !GENERATED.test(relative(file, part)))
    .toSorted();
  // A sample is read as a whole. Other folders are too large for one page, and would slow down the build.
  const names = parts.map((part) => `- \`${relative(file, part)}\``);
  if (!/^sample\/[^/]+$/.test(path)) return `# ${path}\n\n${names.join('\n')}`;
  const readme = join(file, 'README.md');
  const sources = parts.filter((part) => part !== readme);
  // This page is one folder higher than the README, and shows the files to which that links.
  const introduction = readFileSync(readme, 'utf8')
    .replaceAll(/\[([^\]]+)\]\((?!\.\.\/|\w+:)[^)]+\)/g, '`$1`')
    .replaceAll('](../../', '](../');
  return [introduction, ...sources.map((part) => `## ${relative(file, part)}\n\n${blockOf(part)}`)].join('\n\n');
}

function blockOf(file) {
  return `\`\`\`\`\`${posix.extname(file).slice(1)}\n${readFileSync(file, 'utf8')}\n\`\`\`\`\``;
}
