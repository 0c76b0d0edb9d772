// Copies each sample out of the repository, installs the tarball in it, and follows the code blocks of its README.
import { cpSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { basename, join } from 'node:path';
import { afterEach, beforeEach, expect, it } from '@jest/globals';
import { Installation, pack } from '../../support/processes/installation.js';
import { CURRENT_PNPM, NPM_12, Toolchain, type ToolchainVersions } from '../../support/processes/toolchain.js';
import { ROOT } from '../../support/repository/source.js';
import { startRedisServer } from '../../support/servers/redis-server.js';
import type { TestServer } from '../../support/servers/test-server.js';
import { startZooKeeperServer } from '../../support/servers/zookeeper-server.js';
import { until } from '../../support/time/until.js';
import { Terminals } from './terminals.js';

const SAMPLES = readdirSync(join(ROOT, 'sample')).filter((name) => /^\d/.test(name));
/** What a sample leaves in its folder if it is run in the repository. */
const GENERATED = /^(node_modules|dist|package-lock\.json|counter-.*)$/;

let installation: Installation;
let toolchain: Toolchain;
let terminals: Terminals;
let server: TestServer | undefined;

beforeEach(() => {
  installation = new Installation();
  server = undefined;
});

afterEach(async () => {
  await terminals.stopApplications();
  await server?.stop();
  toolchain.remove();
  installation.remove();
});

it.each(SAMPLES)('sample %s does what its README says', (name) => followReadme(name));

// These runs install from the lock file, as a deployment does.
it.each([NPM_12, CURRENT_PNPM])(
  'the ZooKeeper sample works with $manager $managerVersion on Node.js $node',
  (versions) => followReadme('07-zookeeper', versions, 'npm ci'),
);

async function followReadme(name: string, versions?: ToolchainVersions, installCommand = 'npm install'): Promise<void> {
  toolchain = new Toolchain(versions);
  terminals = await Terminals.open(join(installation.folder, 'sample'), toolchain.env);
  cpSync(join(ROOT, 'sample', name), terminals.folder, {
    recursive: true,
    filter: (path) => !GENERATED.test(basename(path)),
  });
  const readme = readFileSync(join(terminals.folder, 'README.md'), 'utf8');
  const blocks = Array.from(readme.matchAll(/^```(\w+)\n(.*?)\n```$/gms), ([, language, text = '']) => ({
    language,
    text,
  }));
  expect(blocks.map(({ language }) => language).slice(0, 3)).toEqual(['sh', 'sh', 'text']);

  for (const [index, { language, text }] of blocks.entries()) {
    const next = blocks[index + 1];
    if (next?.language === 'text') await expectOutput(text, next.text);
    else if (language === 'sh') await start(text.split('\n'), installCommand);
  }
}

/** Runs the commands that start a sample, after it has stopped what runs from an earlier block. */
async function start(commands: readonly string[], installCommand: string): Promise<void> {
  await terminals.stopApplications();
  for (const command of commands) {
    if (command === 'npm install') {
      await terminals.run(toolchain.translate(`npm install ${pack(installation.folder)}`));
      if (installCommand !== command) rmSync(join(terminals.folder, 'node_modules'), { recursive: true });
      await terminals.run(toolchain.translate(installCommand));
    } else if (command.startsWith('docker run ')) await startServer(command);
    else await terminals.startApplication(toolchain.translate(command), /^ready at /);
  }
}

/** Starts the server of a `docker run` command as a local process, on a free port. */
async function startServer(command: string): Promise<void> {
  if (command.endsWith(':6379:6379 redis')) {
    const redis = await startRedisServer();
    server = redis;
    terminals.useServer('REDIS_URL', 'redis://localhost:6379', redis.url);
  } else {
    expect(command).toMatch(/:2181:2181 zookeeper$/);
    const zookeeper = await startZooKeeperServer();
    server = zookeeper;
    terminals.useServer('ZOOKEEPER_CONNECT', '127.0.0.1:2181', zookeeper.connect);
  }
}

/** Expects a command to print the given lines in any order. In them, `…` stands for any text. */
async function expectOutput(command: string, lines: string): Promise<void> {
  const check = async (): Promise<true> => {
    const output = await terminals.run(command);
    // Concurrent commands may print a body and its line break in separate writes.
    let rest = output.replaceAll('\n', '');
    for (const line of lines.split('\n')) {
      const pattern = new RegExp(line.replaceAll(/[$()*+.?[\\\]^{|}]/g, '\\$&').replaceAll('…', '.*?'));
      expect(rest).toMatch(pattern);
      rest = rest.replace(pattern, '');
    }
    expect({ output, rest }).toEqual({ output, rest: '' });
    return true;
  };
  // A plain GET request changes nothing, and its README says to wait first.
  await (/^curl \S+$/.test(command) ? until(`${command} prints ${lines}`, check) : check());
}
