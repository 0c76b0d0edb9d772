// npm start: runs a compiled sample with the given arguments. The first argument may name the sample, and the default
// is 01-ticket-sale. The script "start" in package.json compiles the package and the samples first.
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { ROOT } from './requirements.mjs';

if (process.argv.some((argument) => /^(--backend=)?zookeeper$/.test(argument))) {
  execFileSync(process.execPath, [join(ROOT, 'tools/setup.mjs'), 'zookeeper'], { stdio: 'inherit' });
}

// The sample runs in this process, so that exit codes and signals need no forwarding.
const [name, ...others] = process.argv.slice(2);
const isNamed = name !== undefined && existsSync(join(ROOT, 'sample', name, 'main.ts'));
const main = join(ROOT, 'sample/dist', isNamed ? name : '01-ticket-sale', 'main.js');
process.argv = [process.execPath, main, ...(isNamed ? others : process.argv.slice(2))];
process.setSourceMapsEnabled(true);
await import(pathToFileURL(main).href);
