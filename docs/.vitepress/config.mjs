// The site of the documentation. `npm run docs` builds it from the same files that are read in the repository.
import { defineConfig } from 'vitepress';
import { showFileNames } from './file-names.mjs';
import { anchorOf, linkToPages } from './links.mjs';
import { search } from './search.mjs';
import { readSidebar } from './sidebar.mjs';
import { nameCells } from './tables.mjs';

const RENAMED = { 'README.md': 'pages.md', 'source/start.md': 'start.md' };
const ICON =
  '<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 16 16"><path fill="none" stroke="#3451b2" stroke-width="2" d="M5 7V5a3 3 0 0 1 6 0v2"/><path fill="#3451b2" d="M3 7h10v8H3z"/></svg>';

export default defineConfig({
  title: 'nestjs-locked',
  description: 'Distributed locks for NestJS',
  lang: 'en',
  head: [['link', { rel: 'icon', href: `data:image/svg+xml,${encodeURIComponent(ICON)}` }]],
  // Git ignores these two folders.
  outDir: '.vitepress/dist',
  cacheDir: 'node_modules/.vitepress',
  rewrites: (page) => RENAMED[page] ?? page.replace(/\/README\.md$/, '/index.md'),
  // A page loads only itself.
  router: { prefetchLinks: false },
  vite: { server: { fs: { allow: ['..'] } } },
  markdown: {
    languageAlias: { mjs: 'js', conf: 'ini' },
    anchor: { slugify: anchorOf },
    theme: { light: 'github-light-high-contrast', dark: 'github-dark-high-contrast' },
    config: (markdown) => {
      markdown.use(linkToPages).use(nameCells).use(showFileNames);
    },
  },
  themeConfig: {
    nav: [
      { text: 'Quick start', link: '/start' },
      { text: 'Demo', link: '/try' },
      { text: 'All pages', link: '/pages' },
    ],
    search,
    sidebar: readSidebar(),
    outline: [2, 3],
    externalLinkIcon: true,
  },
});
