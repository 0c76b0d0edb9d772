const { existsSync } = require('node:fs');
const { join } = require('node:path');
const { exports: entryPoints } = require('../../../package.json');

/** Returns the file in lib from which an entry point such as `nestjs-locked/redis` is built, or else undefined. */
module.exports = function findEntrySource(specifier) {
  const built = entryPoints[specifier.replace(/^nestjs-locked(?=\/|$)/, '.')]?.default;
  if (built === undefined || !specifier.startsWith('nestjs-locked')) return undefined;
  const path = built.replace(/^\.\/dist\//, '').replace(/\.js$/, '.ts');
  return ['lib', 'lib/features'].map((folder) => join(__dirname, '../../..', folder, path)).find(existsSync);
};
