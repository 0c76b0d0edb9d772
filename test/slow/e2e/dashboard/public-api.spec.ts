import { execFile } from 'node:child_process';
import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, it } from '@jest/globals';
import { CompiledSources } from '../../../support/processes/compiled-sources.js';
import { ROOT } from '../../../support/repository/source.js';

it('the page is no part of the OpenAPI document of the application, and has none of its rate limits', async () => {
  // The process starts faster without the hooks of typescript.mjs, which see every import of Nest and Swagger.
  using compiled = new CompiledSources('lib', 'test/slow/e2e/dashboard');
  cpSync(join(ROOT, 'lib/features/dashboard/public'), compiled.getOutputPath('lib/features/dashboard/public'), {
    recursive: true,
  });
  const program = compiled.getOutputPath('test/slow/e2e/dashboard/public-api.process.ts');
  const { stdout } = await promisify(execFile)(process.execPath, [program]);
  expect(JSON.parse(stdout)).toEqual({
    documented: ['/orders'],
    statuses: { orders: [200, 429, 429], locks: [200, 200, 200] },
  });
});
