// test/compat/serial/fresh-clone.spec.ts runs the two commands of README themselves.
import { spawnSync } from 'node:child_process';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { expect, it } from '@jest/globals';
import { runLoadTest } from '../../demo/ticket-sale/load-test.js';
import { describeMissing, SETUP_FOLDER } from '../../tools/requirements.mjs';
import { copyOfClone } from '../support/processes/installation.js';
import { ROOT } from '../support/repository/source.js';

it('the demo opens no more connections at once than the 128 that macOS queues', async () => {
  const server = createServer({ keepAliveTimeout: 600_000 }, (_request, response) => response.end());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const queueLengths: number[] = [];
  let queueLength = 0;
  const onConnect = (): number => queueLengths.push((queueLength += 1));
  server.on('connection', () => (queueLength -= 1));
  subscribe('net.client.socket', onConnect);
  try {
    const urls = [`http://127.0.0.1:${(server.address() as AddressInfo).port}`];
    await runLoadTest({ urls, variant: 'locked', seats: 100, buyers: 500 }, () => undefined);
  } finally {
    unsubscribe('net.client.socket', onConnect);
    server.close().closeAllConnections();
  }
  expect(queueLengths).toHaveLength(500);
  expect(Math.max(...queueLengths)).toBeLessThanOrEqual(128);
});

it.each([
  ['debian', /installed. Run "sudo apt-get install redis-server"/],
  ['darwin', /installed. Run "brew install redis".$/],
  ['linux', /installed. Install it, and put it on the PATH.$/],
  ['win32', /do not run on Windows. Run them in WSL.$/],
] as const)('a missing server has a remedy for the system %s', (system, remedy) => {
  expect(describeMissing('Redis 7 or newer', system)).toMatch(remedy);
});

it('the set-up does not install the npm packages again after npm ci', () => {
  const clone = copyOfClone();
  rmSync(join(clone, relative(ROOT, SETUP_FOLDER)), { recursive: true });
  // Without a PATH, it cannot run npm on the borrowed packages.
  const options = { cwd: clone, env: { PATH: clone }, encoding: 'utf8' } as const;
  const result = spawnSync(process.execPath, ['tools/setup.mjs', 'packages'], options);
  rmSync(clone, { recursive: true });
  expect(result).toMatchObject({ status: 0, stderr: '' });
});

const SYSTEMD_COMMANDS = ['systemctl stop new.service', 'systemctl disable new.service'];
const INIT_COMMANDS = ['service new stop', 'update-rc.d new disable'];
/** A terminal sends the signal to the set-up and to the installer. The installer ends once the set-up has got it. */
const CTRL_C = `const installer = setTimeout(() => process.exit(1), 60_000);
  process.kill(process.pid, 'SIGINT');
  await events.once(process, 'SIGINT');
  clearTimeout(installer);`;

// The programs only record their calls, because the real ones would change this machine.
it.each([
  ['with systemd', [...SYSTEMD_COMMANDS, ...INIT_COMMANDS], '', 0],
  ['without systemd', INIT_COMMANDS, '', 0],
  ['after Ctrl-C', INIT_COMMANDS, CTRL_C, 130],
])(
  'the set-up turns off only the services that it has installed, %s, even if that fails',
  (_, commands, end, status) => {
    const etc = mkdtempSync(join(tmpdir(), 'nestjs-locked-etc-'));
    const [wants, log] = [join(etc, 'systemd/system/multi-user.target.wants'), join(etc, 'log')];
    const getFiles = (name: string): string[] => [join(wants, `${name}.service`), join(etc, 'init.d', name)];
    for (const folder of [wants, join(etc, 'init.d')]) mkdirSync(folder, { recursive: true });
    for (const file of getFiles('old')) writeFileSync(file, '');
    symlinkSync('/bin/rm', join(etc, 'rm'));
    for (const [program = ''] of commands.map((command) => command.split(' ')))
      writeFileSync(join(etc, program), `#!/bin/sh\necho ${program} "$@" >> "${log}"; exit 1`, { mode: 0o755 });
    const script = `const [etc, ...files] = process.argv.slice(1);
    const install = async () => { files.forEach((file) => fs.writeFileSync(file, '')); ${end} };
    import('./tools/system-services.mjs').then((tool) => tool.installWithoutServices(install, etc));`;
    const args = ['--eval', script, etc, ...getFiles('new'), ...getFiles('dbus')];
    try {
      expect(spawnSync(process.execPath, args, { cwd: ROOT, env: { PATH: etc } }).status).toBe(status);
      expect(readFileSync(log, 'utf8').trim().split('\n')).toEqual(commands);
      expect(readdirSync(wants)).toEqual(['dbus.service', 'old.service']);
    } finally {
      rmSync(etc, { recursive: true });
    }
  },
);
