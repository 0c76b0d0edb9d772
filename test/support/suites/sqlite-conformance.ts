import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, it } from '@jest/globals';
import { SqliteStore } from '../../../lib/backends/sqlite/sqlite.store.js';
import { SqliteBackend } from '../../../lib/entries/sqlite.js';
import { describeWithSqlite } from '../backends/sqlite-node.js';
import { getConformanceProcessArgs } from '../conformance/conformance-process-args.js';
import { describeFullConformance } from '../conformance/describe-full-conformance.js';
import type { FullSelection } from '../conformance/full-fixture.interface.js';
import { countKeys } from '../conformance/memory.fixture.js';

/** Runs the cases of a selection on SQLite. `specFile` is the file that calls this function. */
export function describeSqliteConformance(specFile: string, selection: FullSelection): void {
  describeWithSqlite(specFile, 'SQLite', () => {
    const folder = mkdtempSync(join(tmpdir(), 'nestjs-locked-sqlite-'));
    const file = join(folder, 'locks.sqlite');
    const observer = new SqliteStore({ file });
    afterAll(async () => {
      await observer.close();
      rmSync(folder, { recursive: true });
    });

    describeFullConformance(
      {
        name: 'compare-and-swap on SQLite',
        connect: () => new SqliteBackend({ file }),
        getChildProcessArgs: () => getConformanceProcessArgs({ kind: 'sqlite', file }),
        countLeftovers: () => countKeys({ list: () => observer.list('') }),
        leaseMs: 800,
        skip: [{ test: 'notifications', reason: 'SQLite cannot notify other processes' }],
      },
      { it: it.concurrent, ...selection },
    );
  });
}
