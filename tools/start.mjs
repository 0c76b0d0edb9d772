// npm start: builds the package, compiles the samples, and runs one of them with the given arguments. The first
// argument may name the sample. Default: 01-ticket-sale.
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { pathToFileURL } from 'node:url';

const root = dirname(import.meta.dirname);
const output = join(root, 'sample/dist');

run('tools/prepare.mjs');
// The packages are installed without their scripts, so the driver of ZooKeeper must be built.
if (process.argv.some((argument) => /^(--backend=)?zookeeper$/.test(argument)))
  run('tools/servers.mjs', 'zookeeper-driver');
run('node_modules/typescript/bin/tsc', '-p', 'sample/tsconfig.json', '--checkers', '1');

// Runs the sample in this process, so that exit codes and signals need no forwarding.
const [name, ...others] = process.argv.slice(2);
const named = name !== undefined && existsSync(join(root, 'sample', name, 'main.ts'));
const main = join(output, named ? name : '01-ticket-sale', 'main.js');
process.argv = [process.execPath, main, ...(named ? others : process.argv.slice(2))];
process.setSourceMapsEnabled(true);
await import(pathToFileURL(main).href);

function run(script, ...args) {
  const { status } = spawnSync(process.execPath, [join(root, script), ...args], { cwd: root, stdio: 'inherit' });
  if (status !== 0) process.exit(status ?? 1);
}
