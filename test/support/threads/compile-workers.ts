import { CompiledSources } from '../processes/compiled-sources.js';

/** Compiles the programs of this folder and what they import, because a worker thread cannot load TypeScript. */
export function compileWorkers(): CompiledSources {
  return new CompiledSources(
    'lib/core',
    'lib/entries',
    'lib/errors',
    'lib/utils',
    'lib/backends/cas',
    'lib/backends/shared-memory',
    'test/support/threads',
  );
}
