import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll } from '@jest/globals';
import { describeWithSqlite } from '../../../support/backends/sqlite-node.js';
import { describeStore } from './contract.js';

describeWithSqlite(import.meta.filename, 'the store of @nestjs/locks on SQLite', () => {
  const folder = mkdtempSync(join(tmpdir(), 'nestjs-locked-sqlite-'));
  describeStore(() => ({ kind: 'sqlite', file: join(folder, 'locks.sqlite') }));
  afterAll(() => rmSync(folder, { recursive: true }));
});
