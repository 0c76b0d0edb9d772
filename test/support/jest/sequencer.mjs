import { existsSync } from 'node:fs';
import { join } from 'node:path';
import TestSequencer from '@jest/test-sequencer';

/** The test files that take longest in their phase. */
const LONGEST = [
  'integration/zookeeper/conformance',
  'integration/postgres/conformance',
  'backends/redis/conformance-claims',
  'backends/redis/conformance-locks',
  'package/tarball',
  'integration/dashboard/page',
  'simulation/reservations',
  'simulation/jobs/year',
  'simulation/planted/planted-bugs',
  'fault-injection/mongodb/failover',
  'fault-injection/mongodb/stalled-server',
  'integration/mysql/mysql-store',
  'integration/mongodb/mongodb-store',
  'compat/servers/nestjs-locks/servers',
  'compat/orms/transactions',
  'compat/docs/quick-start',
  'compat/docs/samples',
  'compat/docs/site',
  'compat/packages/migration/migration',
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
