// Builds the playground: one HTML file that loads nothing else. `tools/docs.mjs` calls it.
//
//   node docs/playground/build.mjs <output file>
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { build } from 'esbuild';

const folder = import.meta.dirname;
const [output] = process.argv.slice(2);
if (output === undefined) throw new Error('usage: node docs/playground/build.mjs <output file>');

const { outputFiles } = await build({
  entryPoints: [join(folder, 'page/page.ts')],
  bundle: true,
  minify: true,
  write: false,
  format: 'iife',
  target: 'es2022',
  inject: [join(folder, 'browser/globals.ts')],
  // Connections to real servers are loaded on demand, and there is no demand.
  external: ['ioredis'],
  // The simulated Redis imports luaparse, and a fresh clone has only the packages of docs.
  nodePaths: [join(folder, '../node_modules')],
  plugins: [
    {
      name: 'node modules',
      setup: ({ onResolve }) => onResolve({ filter: /^node:/ }, () => ({ path: join(folder, 'browser/modules.ts') })),
    },
  ],
});

const read = (name) => readFileSync(join(folder, 'page', name), 'utf8');
const html = read('page.html')
  .replace('<style></style>', () => `<style>\n${read('page.css')}${read('panels.css')}</style>`)
  .replace('<script></script>', () => `<script>\n${outputFiles[0].text}</script>`);
mkdirSync(dirname(resolve(output)), { recursive: true });
writeFileSync(output, html);
