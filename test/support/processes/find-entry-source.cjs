const { join } = require('node:path');

/** Returns the file in lib of an entry point such as `nestjs-locked/redis`, or else undefined. */
module.exports = function findEntrySource(specifier) {
  const [isEntry, name] = /^nestjs-locked(?:\/([a-z-]+))?$/.exec(specifier) ?? [];
  return isEntry && join(__dirname, '../../../lib', name === undefined ? 'index.ts' : `entries/${name}.ts`);
};
