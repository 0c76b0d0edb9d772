import TestSequencer from '@jest/test-sequencer';

/** Files that take a minute or more, the longest first. */
const LONGEST = [
  'package/artefact',
  'simulation/planted/planted-bugs',
  'fault/fault',
  'transactions/break-the-lock',
  'package/site',
  'package/node-versions',
  'moving/moving',
  'nestjs-locks/servers',
  'redis/closing',
  'simulation/jobs/year',
];

/**
 * Starts the longest files first, so that none of them runs alone at the end. By itself, jest knows on a fresh clone only
 * the sizes of the files.
 */
export default class LongestFirst extends TestSequencer {
  sort(tests) {
    // oxlint-disable-next-line unicorn/no-array-sort -- It is the method of jest.
    const usual = super.sort(tests);
    return usual.toSorted((a, b) => rank(a) - rank(b));
  }
}

function rank({ path }) {
  const index = LONGEST.findIndex((name) => path.includes(`/test/${name}.`));
  return index === -1 ? LONGEST.length : index;
}
