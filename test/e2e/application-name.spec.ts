import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, describe, expect, it, jest } from '@jest/globals';
import { LockModule, LockService } from 'nestjs-locked';
import { findApplicationName } from '../../lib/discovery/application-name.util.js';
import { startApp } from '../support/applications/apps.js';

const root = mkdtempSync(join(tmpdir(), 'application-name-'));
afterAll(() => rmSync(root, { recursive: true }));
for (const [path, content] of Object.entries({
  'shop/package.json': '{ "name": "shop" }',
  'shop/dist/package.json': '{ "type": "module" }',
  'shop/broken/package.json': '{',
  'shop/node_modules/runner/package.json': '{ "name": "runner" }',
  'workspace/package.json': '{ "name": "workspace" }',
})) {
  mkdirSync(dirname(join(root, path)), { recursive: true });
  writeFileSync(join(root, path), content);
}

describe('the default name of the application', () => {
  it.each([
    ['shop/dist/main.js', 'shop'],
    ['shop/broken/main.js', 'shop'],
    ['shop', 'shop'],
    ['shop/node_modules/runner/cli.js', 'workspace'],
    [undefined, 'workspace'],
  ])('for the entry script %s is %s', (script, name) => {
    expect(findApplicationName(script && join(root, script), join(root, 'workspace'))).toBe(name);
  });

  it('is the same with and without npm', async () => {
    const names: unknown[] = [];
    for (const name of [undefined, 'workspace']) {
      const env = jest.replaceProperty(process, 'env', { ...process.env, npm_package_name: name });
      const locks = (await startApp({ imports: [LockModule.forRoot()] })).get(LockService);
      env.restore();
      names.push((await locks.run('key', () => locks.inspect('key'))).holders[0]?.process?.application);
    }
    expect(names).toEqual(['nestjs-locked', 'nestjs-locked']);
  });
});
