import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, describe, expect, it } from '@jest/globals';
import { createFingerprint } from '../../../lib/diagnostics/fingerprint.js';

const root = mkdtempSync(join(tmpdir(), 'fingerprint-'));
afterAll(() => rmSync(root, { recursive: true }));

function writeScript(name: string, content: string): string {
  const path = join(root, name);
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, content);
  return path;
}

describe('the fingerprint of an entry script', () => {
  it('depends on the content, and not on the path or on how the script was named', () => {
    const fingerprint = createFingerprint(writeScript('a/main.js', 'shop'));
    expect(fingerprint).toMatch(/^[\da-f]{12}$/);
    writeScript('b/index.js', 'shop');
    for (const name of ['a/main', 'b']) expect(createFingerprint(join(root, name))).toBe(fingerprint);
    expect(createFingerprint(writeScript('c/main.js', 'billing'))).not.toBe(fingerprint);
  });

  it('tells applications with the same entry script apart by their root module', () => {
    const [shop, replica, billing] = ['shop', 'shop', 'billing'].map((content, index) => {
      writeScript(`nest-${index}/app.module.js`, content);
      return createFingerprint(writeScript(`nest-${index}/main.js`, 'bootstrap'));
    });
    expect(replica).toBe(shop);
    expect(billing).not.toBe(shop);
  });

  it('is undefined without a readable script, and for the script of a tool', () => {
    for (const script of [undefined, join(root, 'missing.js'), writeScript('node_modules/tool/main.js', 'tool')]) {
      expect(createFingerprint(script)).toBeUndefined();
    }
  });
});
