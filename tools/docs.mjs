// npm run docs builds the site of the documentation, npm run docs:dev serves it and follows each change.
//
// The generator is installed once, in docs, because nestjs-locked does not depend on it.
import { spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { runStep } from './run-step.mjs';

const docs = join(dirname(import.meta.dirname), 'docs');

await install();
const [command = 'build', ...options] = process.argv.slice(2);
run('playground/build.mjs', join(docs, 'public/playground.html'));
run('node_modules/vitepress/bin/vitepress.js', command, docs, ...options);

function run(program, ...args) {
  const { status } = spawnSync(process.execPath, [join(docs, program), ...args], { stdio: 'inherit' });
  if (status !== 0) process.exit(status ?? 1);
}

async function install() {
  const lockfile = readFileSync(join(docs, 'package-lock.json'));
  const digest = createHash('sha256').update(lockfile).digest('hex');
  const stamp = join(docs, 'node_modules/.installed');
  if (existsSync(stamp) && readFileSync(stamp, 'utf8') === digest) return;
  const npm = 'npm ci --ignore-scripts --no-audit --no-fund --loglevel=error';
  const { isSuccess } = await runStep('docs: installing the generator of the site (about 100 MB)', npm, { cwd: docs });
  if (!isSuccess) process.exit(1);
  writeFileSync(stamp, digest);
}
