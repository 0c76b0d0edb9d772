import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync, readdirSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { requireProgram } from '../../tools/requirements.mjs';
import { ROOT } from '../support/repository/source.js';

const JEST = join(ROOT, 'node_modules/jest/bin/jest.js');

describe('npm test with only Node.js, npm and a shell on the PATH', () => {
  const folder = mkdtempSync(join(tmpdir(), 'nestjs-locked-path-'));
  beforeAll(() => {
    symlinkSync(process.execPath, join(folder, 'node'));
    for (const name of ['npm', 'sh']) symlinkSync(requireProgram(name), join(folder, name));
  });
  afterAll(() => rmSync(folder, { recursive: true }));

  function runNpmTest(ci: string, ...args: string[]): { status: number | null; output: string } {
    const env = { PATH: folder, HOME: folder, CI: ci };
    const options = { cwd: ROOT, env, encoding: 'utf8', timeout: 100_000 } as const;
    const { status, stdout, stderr } = spawnSync('npm', ['test', '--', ...args], options);
    return { status, output: stdout + stderr };
  }

  it('passes, and ends with the suites that it left out and the commands that install their servers', () => {
    const { status, output } = runNpmTest('', 'unit/core/queue/lease.spec', 'integration/redis/queues');
    const [, ending] = output.split('Test Suites: 1 passed, 1 total');
    expect(ending).toContain('test/integration/redis needs Redis 7 or newer');
    expect(ending).toContain('test/integration/zookeeper needs ZooKeeper 3.6 or newer with Java');
    expect(ending).toMatch(/^Redis 7 or newer is not installed. Run "(sudo apt-get|brew) install redis/m);
    expect(status).toBe(0);
  });

  it('fails in CI, and names the missing servers', () => {
    const { status, output } = runNpmTest('true', 'unit/core/queue/lease.spec');
    expect(output).toMatch(
      /^setup: Redis 7 or newer is not installed.*\nsetup: ZooKeeper 3.6 or newer with Java is not/m,
    );
    expect(status).toBe(1);
  });

  it('passes the options of jest on', () => {
    const { status, output } = runNpmTest('', 'unit/core/queue/lease.spec', '-t', 'no test has this name');
    expect(output).toMatch(/^Tests: +(\d+) skipped, \1 total$/m);
    expect(status).toBe(0);
  });
});

it('each spec file belongs to exactly one test command, because jest would silently ignore the others', () => {
  const configs = [
    'jest.config.js',
    ...['integration', 'stress', 'compat'].map((name) => `test/jest.${name}.config.js`),
  ];
  const listed = configs.flatMap((config) => {
    const options = { cwd: ROOT, env: { ...process.env, CI: 'true' }, encoding: 'utf8' } as const;
    return execFileSync(process.execPath, [JEST, '--config', config, '--listTests'], options).trim().split('\n');
  });
  const specs = readdirSync(join(ROOT, 'test'), { recursive: true, encoding: 'utf8' }).filter((path) =>
    /\.(spec|test)\.[^./]+$/.test(path),
  );
  expect(listed.map((path) => relative(join(ROOT, 'test'), path)).toSorted()).toEqual(specs.toSorted());
});
