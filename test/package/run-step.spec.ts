import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it } from '@jest/globals';
import { ROOT } from '../support/repository/source.js';
import { until } from '../support/time/until.js';

it('a long step of the set-up shows its progress while it runs, and its whole output if it fails', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'nestjs-locked-step-'));
  const command = 'echo first file; echo second file; while [ ! -e finish ]; do sleep 0.1; done; exit 1';
  const args = JSON.stringify(['setup: compiling', command, { cwd: folder }]);
  const script = `import('./tools/run-step.mjs').then(({ runStep }) => runStep(...${args}))`;
  const child = spawn(process.execPath, ['--eval', script], { cwd: ROOT, stdio: ['ignore', 'ignore', 'pipe'] });
  const closed = once(child, 'close');
  let output = '';
  child.stderr.setEncoding('utf8').on('data', (text: string) => (output += text));
  try {
    await until('the progress shows', () => /^setup: compiling \(\d+ s\) second file$/m.test(output));
  } finally {
    writeFileSync(join(folder, 'finish'), '');
    await closed;
    rmSync(folder, { recursive: true });
  }
  expect(output).toContain(`first file\nsecond file\nsetup: compiling: this command failed: ${command}`);
});
