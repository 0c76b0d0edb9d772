import { basename } from 'node:path';
import { expect, it } from '@jest/globals';
import { readPackageJson, readSourceFiles } from '../support/repository/source.js';

// A change of a snapshot is a change of the public API. After an intended one, run:
// npm run test:integration -- declarations --updateSnapshot

it('the entry points', () => {
  const entries = Object.entries(readPackageJson().exports).map(([subpath, target]) => [
    subpath,
    typeof target === 'string' ? target : target.default,
  ]);
  expect(Object.fromEntries(entries)).toMatchSnapshot();
});

it('package.json exports each file of lib/entries under its own name', () => {
  const expected = [...readSourceFiles('lib/entries').keys()].map((file) => {
    const name = basename(file, '.ts');
    const [esm, commonjs] = [`./dist/entries/${name}.js`, `./dist/commonjs/entries/${name}.js`];
    return [`./${name}`, { 'module-sync': esm, module: esm, require: commonjs, default: esm }];
  });
  const subpaths = Object.entries(readPackageJson().exports).filter(([path]) => /^\.\/[\w-]+$/.test(path));
  expect(subpaths).toEqual(expected);
});

it('the published declarations, without their comments', () => {
  // The declarations for CommonJS are copies.
  const files = [...readSourceFiles('dist')].filter(([path]) => !path.startsWith('commonjs/'));
  const texts = files.map(([path, text]) => `// ${path}\n${text.replaceAll(/^ *\/\*\*.*?\*\/\n/gms, '')}`);
  expect(`\n${texts.join('\n')}`).toMatchSnapshot();
});

it('the published declarations have nothing that only the simulation passes', () => {
  const files = [...readSourceFiles('dist')].filter(([, text]) => /\bdependencies\?:|\b(Clock|Random)\b/.test(text));
  expect(files.map(([path]) => path)).toEqual([]);
});
