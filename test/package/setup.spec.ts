import { spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { ROOT } from '../support/repository/source.js';

describe('the set-up with an npm that does nothing, and exits with 0', () => {
  let clone: string;

  beforeEach(() => {
    clone = mkdtempSync(join(tmpdir(), 'nestjs-locked-setup-'));
    for (const path of ['bin', 'tools', 'package.json', 'package-lock.json']) copy(path);
    mkdirSync(join(clone, 'path'));
    writeFileSync(join(clone, 'path/npm'), '#!/bin/sh\n', { mode: 0o755 });
  });
  afterEach(() => rmSync(clone, { recursive: true }));

  it('fails with one line if the packages are missing', () => {
    expect(setUp('packages')).toEqual({
      status: 1,
      lines: [expect.stringMatching(/^setup: the npm packages are not installed\. Run "npm ci .*\.log$/)],
    });
  });

  it('continues with one line if the ZooKeeper driver is not built', () => {
    for (const path of ['jest/package.json', 'zookeeper/package.json']) copy(`node_modules/${path}`);
    copy(`node_modules/.cache/setup/package-lock.${process.platform}-${process.arch}.json`);
    expect(setUp('zookeeper')).toEqual({
      status: 0,
      lines: [expect.stringMatching(/^setup: the native ZooKeeper driver did not compile\. To try again, .*\.log$/)],
    });
  });

  function copy(path: string): void {
    cpSync(join(ROOT, path), join(clone, path), { recursive: true });
  }

  /** Returns the exit code, and the output without the lines that show progress. */
  function setUp(target: string): { status: number | null; lines: string[] } {
    const env = { PATH: `${join(clone, 'path')}${delimiter}${process.env.PATH}`, HOME: clone };
    const options = { cwd: clone, env, encoding: 'utf8', timeout: 100_000 } as const;
    const { status, stdout, stderr } = spawnSync(process.execPath, ['tools/setup.mjs', target], options);
    const lines = `${stdout}${stderr}`.trim().split('\n');
    return { status, lines: lines.filter((line) => !/^setup: (installing|compiling) /.test(line)) };
  }
});
