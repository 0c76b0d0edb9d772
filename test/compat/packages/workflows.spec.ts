import { execFileSync, spawnSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { expect, it } from '@jest/globals';
import { installFromCondaForge } from '../../../tools/conda-forge.mjs';
import { readPackageJson, ROOT } from '../../support/repository/source.js';

it('actionlint finds no problem in the GitHub workflows', () => {
  const cwd = join(ROOT, '.github/workflows');
  const workflows = readdirSync(cwd);
  expect(workflows).toEqual(['ci.yml', 'nightly.yml', 'pages.yml', 'release.yml']);
  const actionlint = join(installFromCondaForge('actionlint', '1.7.12'), 'bin/actionlint');
  const { status, stdout, stderr } = spawnSync(actionlint, workflows, { cwd, encoding: 'utf8' });
  expect({ status, output: stdout + stderr }).toEqual({ status: 0, output: '' });
});

it('each spec runs in the gate or in exactly one nightly job', () => {
  const workflows = ['.ci/run', '.github/workflows/nightly.yml'].map((path) => readFileSync(join(ROOT, path), 'utf8'));
  const commands = workflows.join('').matchAll(/^(?: +- )?npm (?:run )?(test\S*) -- (.+)$/gm);
  const listed = Array.from(commands).flatMap(([, script, args]) => {
    // The last command of each script calls Jest.
    const jest = readPackageJson().scripts[script!]!.split(' && ').at(-1)!;
    const options = { cwd: ROOT, env: { ...process.env, CI: 'true' }, encoding: 'utf8' } as const;
    return execFileSync('sh', ['-c', `${jest} ${args} --listTests`], options)
      .trim()
      .split('\n');
  });
  const specs = readdirSync(join(ROOT, 'test'), { recursive: true, encoding: 'utf8' }).filter((path) =>
    /\.(spec|test)\.[^./]+$/.test(path),
  );
  expect(listed.map((path) => relative(join(ROOT, 'test'), path)).toSorted()).toEqual(specs.toSorted());
});
