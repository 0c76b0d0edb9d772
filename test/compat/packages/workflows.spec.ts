import { spawnSync } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from '@jest/globals';
import { installFromCondaForge } from '../../../tools/conda-forge.mjs';
import { ROOT } from '../../support/repository/source.js';

it('actionlint finds no problem in the GitHub workflows', () => {
  const cwd = join(ROOT, '.github/workflows');
  const workflows = readdirSync(cwd);
  expect(workflows).toEqual(['ci.yml', 'nightly.yml', 'release.yml']);
  const actionlint = join(installFromCondaForge('actionlint', '1.7.12'), 'bin/actionlint');
  const { status, stdout, stderr } = spawnSync(actionlint, workflows, { cwd, encoding: 'utf8' });
  expect({ status, output: stdout + stderr }).toEqual({ status: 0, output: '' });
});
