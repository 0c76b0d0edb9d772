// Runs the tests of the core and of the Nest integration as one file, which saves the time to load Nest for each of
// them. The tests share all modules here, so a test must not leave anything running.
import { readdirSync } from 'node:fs';
import { join } from 'node:path';

for (const folder of ['unit/core', 'unit/memory', 'unit/testing', 'e2e']) {
  for (const name of readdirSync(join(import.meta.dirname, '..', folder)).toSorted()) {
    // That one spec has to load the package itself, after it has replaced `Date.now`.
    if (name.endsWith('.spec.ts') && name !== 'replaced-date.spec.ts') await import(`../${folder}/${name}`);
  }
}
