// All unit tests as one file. Jest loads Nest again for each file, which takes most of the time of the unit tests. Here
// the files share everything, so a test must not leave anything running.
import { readdirSync } from 'node:fs';
import { join } from 'node:path';

const UNIT_TEST = /^(core|memory|nest|overlaps|testing|types)\/.+(?<!\.slow)\.spec\.ts$/;

const names = readdirSync(join(import.meta.dirname, '..'), { recursive: true, encoding: 'utf8' });
for (const name of names.map((each) => each.replaceAll('\\', '/')).toSorted()) {
  if (UNIT_TEST.test(name)) await import(`../${name}`);
}
