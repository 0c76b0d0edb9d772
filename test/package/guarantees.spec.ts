import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from '@jest/globals';
import { ROOT } from '../support/repository/source.js';

const docs = join(ROOT, 'docs');
const page = readFileSync(join(docs, 'guarantees.md'), 'utf8');

describe('docs/guarantees.md', () => {
  const links = page.matchAll(/\]\((?<path>[^\s)]+?)(?:\s+'(?<title>[^']+)')?\)/g);

  it.each(Array.from(links, ({ groups }) => groups!))('links to $path with the title $title', ({ path, title }) => {
    // docs.spec.ts checks the anchors.
    const file = join(docs, path!.replace(/#.*/, ''));
    expect(existsSync(file)).toBe(true);
    if (title !== undefined) expect(readFileSync(file, 'utf8').replace(/\s+/g, ' ')).toContain(title);
  });

  it('names a test of the gate for each guarantee', () => {
    const [guarantees] = page.split('\n## Simulation and fault injection\n');
    const sentences = guarantees!.split(/\n(?=- |\n|#)/).filter((part) => part.startsWith('- '));
    expect(sentences.length).toBeGreaterThan(15);
    for (const sentence of sentences) expect(sentence).toMatch(/\]\(\.\.\/(?:lib|test\/(?!stress|compat))\S+ '/);
  });
});
