import { existsSync } from 'node:fs';
import { join } from 'node:path';
import TestSequencer from '@jest/test-sequencer';

/** The test files that take longest, in descending order. */
const LONGEST = [
  'package/tarball',
  'simulation/planted/planted-bugs',
  'fault-injection/random-faults/fault',
  'integration/transactions/break-the-lock',
  'package/quick-start',
  'package/site',
  'package/node-versions',
  'package/migration/migration',
  'integration/nestjs-locks/servers',
  'fault-injection/redis/closing',
  'simulation/jobs/year',
  'integration/redis/conformance',
  'integration/zookeeper/conformance',
  'integration/postgres/conformance',
].map((name) => join(import.meta.dirname, '../..', `${name}.spec.ts`));

for (const path of LONGEST) {
  if (!existsSync(path)) throw new Error(`${path} does not exist. Update the list in ${import.meta.filename}.`);
}

/**
 * Starts the longest files first, so that none of them runs alone at the end. In a fresh clone, jest itself knows only
 * the sizes of the files.
 */
export default class LongestFirstSequencer extends TestSequencer {
  sort(tests) {
    // oxlint-disable-next-line unicorn/no-array-sort -- This is the method of jest, not that of an array.
    const defaultOrder = super.sort(tests);
    return defaultOrder.toSorted((a, b) => getRank(a) - getRank(b));
  }
}

function getRank({ path }) {
  const index = LONGEST.indexOf(path);
  return index === -1 ? LONGEST.length : index;
}
