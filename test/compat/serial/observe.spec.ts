import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, expect, it } from '@jest/globals';
import { Installation } from '../../support/processes/installation.js';
import { ROOT } from '../../support/repository/source.js';

/** The end-to-end suites of the decorator, the interceptor, jobs and leaders. compat/orms runs those of the ORMs. */
const SUITES = [
  ...['locked', 'observables', 'streams', 'unread-results', 'plain-results', 'event-listeners', 'transactions'],
  ...['interceptor', 'disconnects', 'serverless', 'error-responses', 'catch-all-filters', 'entry-points'],
  ...['jobs', 'job-keys', 'job-scheduler', 'missed-ticks', 'schedule-options', 'scheduler-registry'],
  ...['leader-election', 'explorer', 'dashboard/routes'],
];

const installation = new Installation();
afterAll(() => installation.remove());

it('the end-to-end suites pass with @nestjs/observe', async () => {
  // @nestjs/observe loads the ES modules of Nest with `require`, which Jest supports only from Node.js 24.9.
  installation.install({ 'node-24': `npm:node-${process.platform}-${process.arch}@24` });
  const args = [
    ...['--experimental-vm-modules', '--disable-warning=ExperimentalWarning', 'node_modules/jest/bin/jest.js'],
    ...SUITES.map((name) => `/e2e/${name}.spec.ts`),
    `--setupFilesAfterEnv=${join(import.meta.dirname, 'observe.setup.mjs')}`,
  ];
  const node = join(installation.folder, 'node_modules/node-24/bin/node');
  let passed = 0;
  for (const config of ['jest.config.js', 'test/jest.integration.config.js']) {
    const { stderr } = await promisify(execFile)(node, [...args, '--config', config], { cwd: ROOT, timeout: 550_000 });
    passed += Number(/^Test Suites: (\d+) passed, \1 total$/m.exec(stderr)?.[1]);
  }
  expect(passed).toBe(SUITES.length);
});
