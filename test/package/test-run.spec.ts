import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { ROOT } from '../support/repository/source.js';

/** A spec that logs its start and its end, with enough time between them for another spec to start. */
const LOGGING_SPEC = `
const log = (line) => process.getBuiltinModule('fs').appendFileSync(process.env.LOG, line + '\\n');
it('waits', async () => {
  log('start');
  await new Promise((resolve) => setTimeout(resolve, 300));
  log('end');
});`;

describe('a test run', () => {
  let folder: string;
  beforeEach(() => void (folder = mkdtempSync(join(tmpdir(), 'nestjs-locked-run-'))));
  afterEach(() => rmSync(folder, { recursive: true }));

  const readLog = (): string[] => readFileSync(join(folder, 'log'), 'utf8').trim().split('\n');

  /** Runs specs in the configuration of the gate. The folder of each spec is the name of its phase. */
  function run(specs: Record<string, string>, limits = {}) {
    for (const [path, text] of Object.entries(specs)) {
      mkdirSync(join(folder, path, '..'), { recursive: true });
      writeFileSync(join(folder, `${path}.spec.ts`), text);
    }
    const phases = [...new Set(Object.keys(specs).map((path) => path.split('/')[0]))];
    const config = `
      import { defineConfig, GATE_LIMITS } from ${JSON.stringify(join(ROOT, 'test/support/jest/define-config.mjs'))};
      const projects = ${JSON.stringify(phases.map((phase) => ({ name: phase, folder: phase, phase })))};
      const limits = { ...GATE_LIMITS, ...${JSON.stringify(limits)} };
      const config = defineConfig({ projects, limits, forbidsWarnings: true });
      for (const project of config.projects) {
        project.roots = [import.meta.dirname + '/' + project.displayName];
        project.testMatch = ['**/*.spec.ts'];
      }
      export default config;`;
    writeFileSync(join(folder, 'jest.config.mjs'), config);
    const args = ['--experimental-vm-modules', 'node_modules/jest/bin/jest.js', '-c', join(folder, 'jest.config.mjs')];
    const env = { ...process.env, CI: 'true', LOG: join(folder, 'log') };
    const { status, stdout, stderr } = spawnSync(process.execPath, args, {
      cwd: ROOT,
      env,
      encoding: 'utf8',
      timeout: 100_000,
    });
    return { status, stdout, output: stderr };
  }

  it('runs one phase after the other', () => {
    const paths = ['cpu/a', 'real-time/a', 'serial/a', 'serial/b'];
    const { status } = run(Object.fromEntries(paths.map((path) => [path, LOGGING_SPEC])));
    expect(readLog()).toEqual(paths.flatMap(() => ['start', 'end']));
    expect(status).toBe(0);
  });

  it('skips the rest of a file after a test has hung', () => {
    const spec = "it.each([1, 2, 3])('hangs', () => new Promise(() => {}));";
    const { status, output } = run({ 'cpu/a': spec }, { testTimeout: 200, hangMs: 100 });
    expect(output).toMatch(/^Tests: +1 failed, 2 skipped, 3 total$/m);
    expect(status).toBe(1);
  });

  it('does not repeat a file whose process has exited', () => {
    const exit = "afterAll(() => process.getBuiltinModule('vm').runInThisContext('process.exit(7)'));";
    const { status, output } = run({ 'cpu/a': LOGGING_SPEC + exit });
    expect(readLog()).toEqual(['start', 'end']);
    expect(output).toContain('has exited with code 7');
    expect(status).toBe(1);
  });

  it('fails in CI if a test is skipped or prints a warning', () => {
    const { status, output } = run({ 'cpu/a': "it.todo('later'); it('warns', () => console.warn('stray'));" });
    expect(output).toMatch(/CI does not allow this:\nskipped: later\nprinted a warning: \S+a\.spec\.ts/);
    expect(status).toBe(1);
  });

  it('does not fail because the machine paused while the package cron computed a tick', () => {
    const spec = `
      import { CronJob } from ${JSON.stringify(join(ROOT, 'node_modules/cron/dist/index.js'))};
      it('pauses', () => {
        const job = new CronJob('* * * * * *', () => {});
        let now = Date.now();
        Date.now = () => (now += 1_000);
        job.start();
        job.stop();
      });`;
    const { status, stdout } = run({ 'cpu/a': spec });
    expect(stdout).toContain('Missed execution deadline');
    expect(status).toBe(0);
  });
});
