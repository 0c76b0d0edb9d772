import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, it } from '@jest/globals';
import { SqliteBackend } from '../../../lib/backends/sqlite/index.js';
import { SqliteStore } from '../../../lib/backends/sqlite/sqlite.store.js';
import { describeBackendConformance } from '../../../lib/testing/conformance/index.js';
import { getConformanceProcessArgs } from '../../support/conformance-process-args.js';
import { countKeys } from '../../support/memory.fixture.js';
import { describeWithSqlite } from '../../support/sqlite-node.js';
import { ONE_MODE } from '../../support/suites/one-mode.js';

describeWithSqlite(import.meta.filename, 'SQLite', () => {
  const folder = mkdtempSync(join(tmpdir(), 'nestjs-locked-sqlite-'));
  const file = join(folder, 'locks.sqlite');
  const observer = new SqliteStore({ file });
  afterAll(async () => {
    await observer.close();
    rmSync(folder, { recursive: true });
  });

  describeBackendConformance(
    {
      name: 'compare-and-swap on SQLite',
      connect: () => new SqliteBackend({ file }),
      getChildProcessArgs: () => getConformanceProcessArgs({ kind: 'sqlite', file }),
      countLeftovers: () => countKeys({ list: () => observer.list('') }),
      leaseMs: 800,
    },
    { it: it.concurrent, only: ONE_MODE },
  );
});
