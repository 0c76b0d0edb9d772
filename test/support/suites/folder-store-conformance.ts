import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, it } from '@jest/globals';
import { describeFolderStore } from '../../../docs/snippets/folder-store/conformance.js';
import type { ConformanceSelection } from '../../../lib/testing/conformance/index.js';
import { TYPESCRIPT_OPTIONS } from '../conformance-process-args.js';
import { ROOT } from '../source.js';

/** Runs the cases of a selection on the example of docs/backends/custom.md. */
export function describeFolderStoreConformance(selection: ConformanceSelection): void {
  const folder = mkdtempSync(join(tmpdir(), 'nestjs-locked-folder-'));
  afterAll(() => rmSync(folder, { recursive: true, force: true }));
  const script = join(ROOT, 'docs/snippets/folder-store/conformance.process.ts');
  describeFolderStore(folder, [...TYPESCRIPT_OPTIONS, script], { it: it.concurrent, ...selection });
}
