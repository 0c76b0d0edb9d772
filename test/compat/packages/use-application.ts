import { join } from 'node:path';
import { afterAll, beforeAll } from '@jest/globals';
import { type Dependencies, Installation, pack } from '../../support/processes/installation.js';

/** Installs an application for the current `describe`. Returns a function that runs one of its scripts. */
export function useApplication(dependencies: Dependencies, files: readonly string[]): (...args: string[]) => unknown {
  const installation = new Installation();
  beforeAll(() => {
    const peers = { 'reflect-metadata': '0.2.2', rxjs: '7.8.2' };
    installation.install({ ...peers, ...dependencies, 'nestjs-locked': `file:${pack(installation.folder)}` });
    for (const file of ['decorate.mjs', ...files])
      installation.copy(join(import.meta.dirname, 'application', file), file);
  });
  afterAll(() => installation.remove());
  return (...args) => JSON.parse(installation.run(...args));
}

export function withVersion(version: string, scope: string, names: readonly string[]): Dependencies {
  return Object.fromEntries(names.map((name) => [`${scope}/${name}`, version]));
}
