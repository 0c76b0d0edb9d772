// Builds the package into dist. With the argument "demos", it also compiles the demos against that build.
// Start it with "npm run build" or "npm run build:demos", which put the compilers on the PATH.
import { runStep } from './run-step.mjs';

const steps = [
  ['compiling the package', 'tsc -p tsconfig.build.json --checkers 1'],
  ['bundling the package', 'rollup --config --silent'],
];
if (process.argv[2] === 'demos') steps.push(['compiling the demos', 'tsc -p demo/tsconfig.build.json --checkers 1']);

for (const [title, command] of steps) {
  const { isSuccess } = await runStep(`build: ${title}`, command);
  if (!isSuccess) process.exit(1);
}
