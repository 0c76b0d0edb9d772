import { expect, it } from '@jest/globals';
import { compileWorkers } from '../../support/threads/compile-workers.js';
import { runContention } from '../../support/threads/run-contention.js';

it('worker threads lose no update', async () => {
  using compiled = compileWorkers();
  const plan = { threads: 3, callers: 2, maxLocalHandOffs: 16, leaseMs: 600_000, forMs: Infinity, sections: 300 };
  const result = await runContention(compiled.getOutputPath('test/support/threads/worker.ts'), plan);
  expect(result).toMatchObject({ counter: 900, disorder: 0, keysLeft: [] });
});
