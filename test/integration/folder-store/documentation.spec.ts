import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, it } from '@jest/globals';
import { AppModule } from '../../../docs/snippets/folder-store/app.module.js';
import { expectExclusion } from '../../support/repository/documentation.js';

describe('docs/backends/custom.md', () => {
  const folder = mkdtempSync(join(tmpdir(), 'nestjs-locked-docs-'));
  afterAll(() => rmSync(folder, { recursive: true }));

  it('lets two applications exclude each other through a folder', async () => {
    process.env['LOCKS_FOLDER'] = folder;
    await expectExclusion(AppModule);
  });
});
