// npm start: runs the compiled demo of the ticket sale with the given arguments. The script "start" in package.json
// compiles the package and the demos first.
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { ROOT } from './requirements.mjs';

if (process.argv.some((argument) => /^(--backend=)?zookeeper$/.test(argument))) {
  const { status } = spawnSync(process.execPath, [join(ROOT, 'tools/setup.mjs'), 'zookeeper'], { stdio: 'inherit' });
  if (status !== 0) process.exit(1);
}

// The demo runs in this process, so that exit codes and signals need no forwarding.
process.setSourceMapsEnabled(true);
await import('../demo/dist/ticket-sale/main.js');
