import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, it } from '@jest/globals';
import { FolderStore } from '../../../docs/snippets/folder-store/folder.store.js';
import { CasBackend } from '../../../lib/entries/backend.js';
import { TYPESCRIPT_OPTIONS } from '../conformance/conformance-process-args.js';
import { describeFullConformance } from '../conformance/describe-full-conformance.js';
import type { FullSelection } from '../conformance/full-fixture.interface.js';
import { ROOT } from '../repository/source.js';

/** Creates an empty folder, which is removed after the tests of the file. */
export function createStoreFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), 'nestjs-locked-folder-'));
  afterAll(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

/** Runs the cases of a selection on the example of docs/backends/custom.md. */
export function describeFolderStoreConformance(selection: FullSelection): void {
  const folder = createStoreFolder();
  describeFullConformance(
    {
      name: 'folder',
      connect: () => new CasBackend({ store: new FolderStore(folder) }),
      getChildProcessArgs: () => [
        ...TYPESCRIPT_OPTIONS,
        join(ROOT, 'test/support/conformance/folder-store.process.ts'),
        folder,
      ],
      maxHeldLocks: 200,
      maxSliceMs: 100,
    },
    { it: it.concurrent, ...selection },
  );
}
