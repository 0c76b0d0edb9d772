import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { ROOT } from './requirements.mjs';

const PROGRESS_INTERVAL_MS = 5_000;

/**
 * Runs a shell command, and resolves to its success and its output. Prints the title at the start, and again every five
 * seconds with the progress. Prints the whole output if the command fails, unless `printsFailure` is false.
 *
 * The progress is the result of `describeProgress`, or else the latest line of the output.
 */
export async function runStep(title, command, options = {}) {
  const { cwd = ROOT, env = {}, describeProgress = getLastLine, printsFailure = true } = options;
  console.error(title);
  const child = spawn(command, {
    cwd,
    shell: true,
    env: { ...process.env, ...env },
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.setEncoding('utf8').on('data', (text) => (output += text));

  const startedAt = performance.now();
  const timer = setInterval(() => {
    const seconds = Math.round((performance.now() - startedAt) / 1_000);
    console.error(`${title} (${seconds} s) ${describeProgress(output)}`.trimEnd());
  }, PROGRESS_INTERVAL_MS);
  const [exitCode] = await once(child, 'close').finally(() => clearInterval(timer));

  if (exitCode !== 0 && printsFailure) console.error(`${output}${title}: this command failed: ${command}`);
  return { isSuccess: exitCode === 0, output };
}

function getLastLine(output) {
  const lines = output.trim().split(/[\r\n]/);
  return lines.at(-1).trim().slice(0, 60);
}
