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
