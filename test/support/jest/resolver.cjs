const { existsSync } = require('node:fs');
const { join } = require('node:path');
const findEntrySource = require('../processes/find-entry-source.cjs');

/** The resolved imports of installed packages. Jest would resolve the imports of Nest again for each test file. */
const packageImports = new Map();

/** Resolves `nestjs-locked` to the source in lib, and `./lock.js` to `./lock.ts`, so that the tests need no build. */
module.exports = (specifier, options) => {
  const { basedir, conditions, defaultResolver } = options;
  if (basedir.includes('node_modules')) {
    const key = `${basedir}\0${specifier}\0${conditions}`;
    if (!packageImports.has(key)) packageImports.set(key, defaultResolver(specifier, options));
    return packageImports.get(key);
  }
  const entrySource = findEntrySource(specifier);
  if (entrySource !== undefined) return entrySource;
  if (/^\.{1,2}\/.*\.js$/.test(specifier)) {
    const source = join(basedir, specifier.replace(/\.js$/, '.ts'));
    if (existsSync(source)) return source;
  }
  return defaultResolver(specifier, options);
};
