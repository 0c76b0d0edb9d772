import { spawnSync } from 'node:child_process';
import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it } from '@jest/globals';
import { ROOT } from '../support/repository/source.js';

const PROGRAM = `
import { Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Locked, LockModule, LockService } from './index.js';

@Injectable()
class Orders {
  constructor(private readonly locks: LockService) {}

  @Locked((id: number) => 'order:' + id)
  async loseLock(id: number): Promise<void> {
    const { key, holders } = await this.locks.inspect('order:' + id);
    await this.locks.forceRelease(key, holders[0]!);
  }
}
@Module({ imports: [LockModule.forRoot()], providers: [Orders] })
class AppModule {}

const app = await NestFactory.createApplicationContext(AppModule);
await app.get(Orders).loseLock(7).catch((error) => console.log(error.code));
await app.close();
`;

const folder = mkdtempSync(join(tmpdir(), 'nestjs-locked-without-features-'));
afterAll(() => rmSync(folder, { recursive: true }));

function edit(path: string, change: (text: string) => string): void {
  writeFileSync(join(folder, path), change(readFileSync(join(folder, path), 'utf8')));
}

function runNode(...args: string[]): { status: number | null; output: string } {
  const { status, stdout, stderr } = spawnSync(process.execPath, args, { cwd: folder, encoding: 'utf8' });
  return { status, output: stdout + stderr };
}

it('without the features and their wiring, the lock compiles, runs a method and logs a lost lock', () => {
  for (const path of ['lib', 'package.json', 'tsconfig.json', 'tsconfig.build.json'])
    cpSync(join(ROOT, path), join(folder, path), { recursive: true });
  symlinkSync(join(ROOT, 'node_modules'), join(folder, 'node_modules'), 'junction');
  for (const path of ['lib/entries', 'lib/features', 'lib/testing']) rmSync(join(folder, path), { recursive: true });
  const featureImports = /^(import|export) [^;]+'\.\/features\/.+\n/gm;
  edit('lib/index.ts', (text) => text.replace(featureImports, ''));
  edit('lib/lock.module.ts', (text) =>
    text
      .replace(featureImports, '')
      .replace(/\/\/ #region The features[^]+#endregion/, 'const FEATURE_EXPLORERS: Provider[] = [];')
      .replace(/addFeatures\((.+), options\.name\)/g, '$1'),
  );
  writeFileSync(join(folder, 'lib/main.ts'), PROGRAM);

  const tsc = ['node_modules/typescript/bin/tsc', '-p', 'tsconfig.build.json', '--noUnusedLocals', 'false'];
  expect(runNode(...tsc)).toEqual({ status: 0, output: '' });
  const { status, output } = runNode('dist-tsc/main.js');
  expect(output).toContain('Orders.loseLock: Lock "order:7" was lost');
  expect(output).toContain('LOCK_LOST');
  expect(status).toBe(0);
});
