import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from '@jest/globals';
import { readSourceFiles } from '../support/source.js';

const SAMPLES = join(import.meta.dirname, '../../sample');
/** Two samples that have tests of their own, and the compiler's output. */
const OTHERS = ['01-ticket-sale', '07-transactions', 'dist'];

const folders = readdirSync(SAMPLES, { withFileTypes: true }).filter((entry) => entry.isDirectory());
const samples = folders.map(({ name }) => name).filter((name) => !OTHERS.includes(name));
const specs = [...readSourceFiles('test/compat/servers/samples').values()].join('\n');
const list = readFileSync(join(SAMPLES, '../docs/README.md'), 'utf8');

describe.each(samples)('sample %s', (name) => {
  it('is started by a test, and listed in docs/README.md', () => {
    expect(specs).toMatch(new RegExp(`(SampleProcess.start|useTwoReplicas)\\('${name}'`));
    expect(list).toContain(`(../sample/${name})`);
  });
});
