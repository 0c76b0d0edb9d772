import { describeMissing, findMissing, PROJECT_REQUIREMENTS } from '../../../tools/requirements.mjs';

/** Ends `npm test` with the suites that it has left out, and with the commands that install their servers. */
export default function reportMissingServers() {
  const leftOut = Object.entries(PROJECT_REQUIREMENTS)
    .map(([project, requirements]) => ({ project, missing: findMissing(requirements) }))
    .filter(({ missing }) => missing.length > 0);
  if (leftOut.length === 0) return;
  const lines = [
    '',
    'These suites were left out:',
    ...leftOut.map(({ project, missing }) => `  test/backends/${project} needs ${missing.join(', ')}`),
    '',
    ...Array.from(new Set(leftOut.flatMap(({ missing }) => missing)), (name) => describeMissing(name)),
  ];
  console.error(lines.join('\n'));
}
