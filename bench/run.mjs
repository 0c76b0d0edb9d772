// npm run bench: prepares the run, and starts the measurements in a process of their own.
//
// It measures `dist`, because that is what users install. The hook that compiles the source for tests would add line
// numbers and source maps to what the engine runs.
import { spawnSync } from 'node:child_process';
import { constants } from 'node:os';
import { dirname, join } from 'node:path';
import { pathToFileURL } from 'node:url';

const root = dirname(import.meta.dirname);

// The packages that are compared have a folder of their own, because nestjs-locked does not depend on them. This takes
// a second if they are installed.
const install = 'npm install --ignore-scripts --no-audit --no-fund --no-save --prefer-offline --loglevel=error';
run(install, [], { cwd: join(import.meta.dirname, 'peers'), shell: true, stdio: ['ignore', 'ignore', 'inherit'] });
const hooks = ['test/support/processes/typescript.mjs', 'bench/built.mjs'].map(
  (path) => pathToFileURL(join(root, path)).href,
);
run(process.execPath, [
  '--expose-gc',
  '--disable-warning=ExperimentalWarning',
  ...hooks.flatMap((hook) => ['--import', hook]),
  join(import.meta.dirname, 'main.ts'),
  ...process.argv.slice(2),
]);

function run(command, args, options) {
  const { status, signal } = spawnSync(command, args, { stdio: 'inherit', ...options });
  if (status !== 0) process.exit(status ?? 128 + constants.signals[signal]);
}
