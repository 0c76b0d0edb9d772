// Follows the quick start of README as a new user does: in a project of `nest new`, with the text of its code blocks.
import { exec } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { LockManager } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { Installation, npm, pack } from '../../support/processes/installation.js';
import { TestProcess } from '../../support/processes/test-process.js';
import { ROOT } from '../../support/repository/source.js';
import { findFreePort } from '../../support/servers/free-port.js';
import { type RedisServer, startRedisServer } from '../../support/servers/redis-server.js';
import { NonRetryableError, until } from '../../support/time/until.js';

/** The options are the defaults of each CLI, except that nothing is downloaded besides the dependencies. */
const PROJECTS = [
  { name: 'Nest 12, as ES modules', cli: '12.0.15', options: ['--no-interactive', '--observe', '--skip-skills'] },
  { name: 'Nest 11, as CommonJS', cli: '11.0.24', options: [] },
  { name: 'Nest 10, as CommonJS', cli: '10.4.9', options: [] },
];

interface Shipment {
  readonly startedAt: string;
  readonly endedAt: string;
}

const [, quickStart = ''] = /^## Quick start\n(.*?)^## /ms.exec(readFileSync(join(ROOT, 'README.md'), 'utf8'))!;

/** Receives the data of @nestjs/observe, so that nothing leaves the machine. */
const collector = createServer((request, response) => request.resume().on('end', () => response.end('{}')));
let env: NodeJS.ProcessEnv;
let redis: RedisServer;
/** The locks of the test, which holds a key until the requests wait for it. */
let locks: LockManager;

beforeAll(async () => {
  redis = await startRedisServer();
  await once(collector.listen(0, '127.0.0.1'), 'listening');
  env = { REDIS_URL: redis.url, OBSERVE_ENDPOINT: `http://127.0.0.1:${(collector.address() as AddressInfo).port}` };
  locks = new LockManager({ backend: new RedisBackend({ url: redis.url }), leaseMs: 120_000 });
});

afterAll(async () => {
  collector.close().closeAllConnections();
  await locks?.close();
  await redis?.stop();
});

describe.each(PROJECTS)('the quick start in a new project of $name', ({ cli, options }) => {
  const installation = new Installation();
  const project = join(installation.folder, 'shop');
  const replicas: TestProcess[] = [];
  let urls: string[];

  beforeAll(async () => {
    installation.install({ '@nestjs/cli': cli });
    const nest = 'node_modules/@nestjs/cli/bin/nest.js';
    installation.run(nest, 'new', 'shop', '--skip-git', '--skip-install', '--package-manager=npm', ...options);

    const [, packages] = /^npm install nestjs-locked (.+)$/m.exec(quickStart)!;
    const [, olderConfig] = /with NestJS 10 or 11, write `(.+?)`/.exec(quickStart)!;
    const names = /^1[01]\./.test(cli) ? packages!.replace('@nestjs/config', olderConfig!) : packages!;
    npm(project, 'install', '--prefer-offline', '--no-audit', '--no-fund', pack(installation.folder), names);
    for (const [, code, name] of quickStart.matchAll(/^```ts\n(\/\/ (\S+)\n.*?)^```$/gms)) {
      // The flag refuses to replace a generated file.
      writeFileSync(join(project, 'src', name!), code!, { flag: 'wx' });
    }
    for (const [, name, diff] of quickStart.matchAll(/^```diff\n \/\/ (\S+)\n(.*?)^```$/gms)) addLines(name!, diff!);
    addReportsController();
    npm(project, 'run', 'build');
    urls = [await startReplica(), await startReplica()];
  }, 900_000);

  afterAll(async () => {
    await Promise.all(replicas.map((replica) => replica.stop()));
    installation.remove();
  });

  it('runs the requests of two replicas for one order one after the other', async () => {
    const responses = await postToBothReplicas('/orders/7/ship', ['order:7']);
    const shipments = await Promise.all(responses.map((response) => response.json() as Promise<Shipment>));
    const [first, second] = shipments.toSorted((one, other) => one.startedAt.localeCompare(other.startedAt));
    expect(Date.parse(second!.startedAt)).toBeGreaterThanOrEqual(Date.parse(first!.endedAt));
  });

  it.each(['test', 'test:e2e'])('passes the generated tests of "npm run %s"', async (script) => {
    const { stdout, stderr } = await promisify(exec)(`npm run ${script}`, {
      cwd: project,
      env: { ...process.env, ...env },
    });
    expect(stdout + stderr).toContain('1 passed');
  });

  it('responds to both requests of the curl command', async () => {
    const [command] = /^curl .+$/m.exec(quickStart)!;
    const [first, second] = urls;
    const { stdout } = await promisify(exec)(
      command.replace('localhost:3000', first!).replace('localhost:3001', second!),
    );
    expect(stdout.match(/"id":"7","startedAt"/g)).toHaveLength(2);
  });

  it('locks the address of the client with LockInterceptor', async () => {
    // The address has the second form if the machine has IPv6.
    await postToBothReplicas('/reports/daily', ['report:127.0.0.1', 'report:::ffff:127.0.0.1']);
    expect(replicas.flatMap(({ lines }) => lines).join('\n')).not.toContain('has not found this handler');
  });

  it('locks a block of code with LockService', async () => {
    await postToBothReplicas('/reports/yearly', ['report:yearly']);
  });

  /** Adds a controller with LockInterceptor and LockService, which the quick start only mentions. */
  function addReportsController(): void {
    const controller = readFileSync(join(import.meta.dirname, 'reports.controller.ts'), 'utf8');
    installation.write('shop/src/reports.controller.ts', controller);
    addLines(
      'app.module.ts',
      "+import { ReportsController } from './reports.controller.js';\n controllers: [\n+ReportsController,\n",
    );
  }

  /** Adds the marked lines of a diff as a reader does: imports at the top, and the others beside the same code. */
  function addLines(name: string, diff: string): void {
    let code = readFileSync(join(project, 'src', name), 'utf8');
    const suffix = code.includes(".js';") ? '.js' : '';
    for (const [, list, marked = '', call] of diff.matchAll(/(?:(\w+: \[)\n)?((?:^\+.*\n)+)(?: +(await [\w.]+))?/gm)) {
      const added = marked.replaceAll(/^\+/gm, '').replaceAll(".js';", `${suffix}';`);
      if (list !== undefined) code = code.replace(list, `${list}\n${added}`);
      else code = call === undefined ? added + code : code.replace(call, added + call);
      expect(code).toContain(added);
    }
    installation.write(`shop/src/${name}`, code);
  }

  /** Starts the built application, and returns its URL when it listens. */
  async function startReplica(): Promise<string> {
    const port = await findFreePort();
    const replica = new TestProcess(join(project, 'dist/main.js'), [], {
      env: { ...env, PORT: `${port}` },
    });
    replicas.push(replica);
    const url = `http://127.0.0.1:${port}`;
    await until('the replica listens', () => {
      if (!replica.isAlive) throw new NonRetryableError(replica.lines.join('\n'));
      return fetch(url, { method: 'HEAD' });
    });
    return url;
  }

  /** Sends a request to each replica, and expects both requests to wait for one of the keys and then to succeed. */
  async function postToBothReplicas(path: string, keys: string[]): Promise<Response[]> {
    const { pending } = await locks.run(keys, async () => {
      const requests = Promise.all(urls.map((url) => fetch(url + path, { method: 'POST' })));
      await until('both requests wait', async () => {
        const queues = await Promise.all(keys.map((key) => locks.inspect(key)));
        return queues.some(({ waiters }) => waiters.length === 2);
      });
      return { pending: requests };
    });
    const responses = await pending;
    expect(responses.map(({ status }) => status)).toEqual([201, 201]);
    return responses;
  }
});
