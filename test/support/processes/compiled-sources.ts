import { cpSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { transformSync } from '@swc/core';
import { ROOT } from '../repository/source.js';
import { swcOptions } from './swc-options.mjs';

/**
 * Folders of the repository, compiled to JavaScript for threads. The hooks of `typescript.mjs` would load the compiler
 * again for each thread, which sometimes ends the process with SIGSEGV.
 */
export class CompiledSources implements Disposable {
  private readonly folder = mkdtempSync(join(tmpdir(), 'nestjs-locked-threads-'));

  constructor(...folders: readonly string[]) {
    cpSync(join(ROOT, 'package.json'), join(this.folder, 'package.json'));
    symlinkSync(join(ROOT, 'node_modules'), join(this.folder, 'node_modules'), 'junction');
    for (const folder of folders) {
      for (const name of readdirSync(join(ROOT, folder), { recursive: true, encoding: 'utf8' })) {
        if (name.endsWith('.ts')) this.compile(join(folder, name));
      }
    }
  }

  /** Returns the path of the JavaScript file for a TypeScript file. */
  getOutputPath(source: string): string {
    return join(this.folder, source.replace(/\.ts$/, '.js'));
  }

  [Symbol.dispose](): void {
    rmSync(this.folder, { recursive: true, force: true });
  }

  private compile(source: string): void {
    const filename = join(ROOT, source);
    const { code } = transformSync(readFileSync(filename, 'utf8'), { ...swcOptions, filename });
    mkdirSync(dirname(this.getOutputPath(source)), { recursive: true });
    writeFileSync(this.getOutputPath(source), code);
  }
}
