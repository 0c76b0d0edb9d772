// Runs the two commands of README as a new contributor does, with the newest Node.js and npm.
import { exec, execFileSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { COMMAND_TIMEOUT_MS } from '../../support/processes/command-timeout.js';
import { Installation } from '../../support/processes/installation.js';
import { NPM_12, Toolchain } from '../../support/processes/toolchain.js';
import { ROOT } from '../../support/repository/source.js';

const ALL_PASSED = /^Tests: +([1-9]\d*) passed, \1 total$/m;

describe(`a fresh clone with npm ${NPM_12.managerVersion} on Node.js ${NPM_12.node}`, () => {
  const installation = new Installation();
  const clone = join(installation.folder, 'clone');
  let toolchain: Toolchain;

  beforeAll(() => {
    toolchain = new Toolchain(NPM_12);
    const args = ['ls-files', '--cached', '--others', '--exclude-standard'];
    const files = execFileSync('git', args, { cwd: ROOT, encoding: 'utf8' }).trim().split('\n');
    for (const file of files) if (existsSync(join(ROOT, file))) cpSync(join(ROOT, file), join(clone, file));
  });

  afterAll(() => {
    toolchain?.remove();
    installation.remove();
  });

  describe('with nothing on the PATH but Node.js, npm and a shell', () => {
    const laptop = { PATH: join(installation.folder, 'bin'), CI: 'false', TZ: 'Asia/Kolkata' };

    beforeAll(async () => {
      mkdirSync(laptop.PATH);
      for (const name of ['node', 'npm', 'sh']) {
        symlinkSync((await run(`command -v ${name}`)).trim(), join(laptop.PATH, name));
      }
    });

    it('runs the demo with npm start', async () => {
      expect(await run('npm start', laptop)).toContain('the same code sold every seat once');
    });

    it('passes npm test, and names the suites that it has left out', async () => {
      const output = await run('npm test', laptop);
      expect(output).toMatch(ALL_PASSED);
      expect(output).toContain('test/backends/redis needs Redis');
    });
  });

  it('compiles the ZooKeeper driver in npm test, and passes the specs of that backend', async () => {
    const output = await run('npm test -- test/backends/zookeeper');
    expect(output).toContain('setup: compiling the ZooKeeper driver');
    expect(output).toMatch(ALL_PASSED);
  });

  it.each([
    ['integration', 'test/integration/zookeeper test/fault-injection/zookeeper'],
    ['stress', 'test/stress/drivers/zookeeper'],
  ])('passes the specs of ZooKeeper in test:%s', async (command, specs) => {
    const jest = 'node --experimental-vm-modules node_modules/jest/bin/jest.js';
    expect(await run(`${jest} --config test/jest.${command}.config.js ${specs}`)).toMatch(ALL_PASSED);
  });

  /** Resolves to the output of a command. With an empty cache, no other clone provides the driver. */
  async function run(command: string, variables: NodeJS.ProcessEnv = {}): Promise<string> {
    const env = { ...process.env, ...toolchain.env, XDG_CACHE_HOME: join(installation.folder, 'cache'), ...variables };
    const { stdout, stderr } = await promisify(exec)(command, { cwd: clone, env, timeout: COMMAND_TIMEOUT_MS });
    return stdout + stderr;
  }
});
