// Follows README and the database section of the guide as a new user does: in a project of `nest new`, with the text of
// the code blocks.
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { LockManager } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { Installation, pack } from '../../support/processes/installation.js';
import { CURRENT_PNPM, NPM_12, Toolchain } from '../../support/processes/toolchain.js';
import { ROOT } from '../../support/repository/source.js';
import { type PostgresServer, startPostgres } from '../../support/servers/postgres-server.js';
import { type RedisServer, startRedisServer } from '../../support/servers/redis-server.js';
import { until } from '../../support/time/until.js';
import { Terminals } from './terminals.js';

/** The options are the defaults of each CLI, except that nothing is downloaded besides the dependencies. */
const NEST_12 = { cli: '12.0.15', options: ['--no-interactive', '--observe', '--skip-skills'] };
const PROJECTS = [
  { name: 'Nest 12, as ES modules, with npm 12', ...NEST_12, versions: NPM_12 },
  { name: 'Nest 12, as ES modules, with pnpm', ...NEST_12, versions: CURRENT_PNPM },
  { name: 'Nest 11, as CommonJS', cli: '11.0.24', options: [], versions: undefined },
  { name: 'Nest 10, as CommonJS', cli: '10.4.9', options: [], versions: undefined },
];

const PAGES = ['README.md', 'docs/guide.md'].map((page) => readFileSync(join(ROOT, page), 'utf8'));
const STARTED = /Nest application successfully started/;

/** Receives the data of @nestjs/observe, so that nothing leaves the machine. */
const collector = createServer((request, response) => request.resume().on('end', () => response.end('{}')));
let redis: RedisServer;
/** The locks of the test, which holds a key until the requests wait for it. */
let locks: LockManager;

beforeAll(async () => {
  redis = await startRedisServer();
  await once(collector.listen(0, '127.0.0.1'), 'listening');
  locks = new LockManager({ backend: new RedisBackend({ url: redis.url }), leaseMs: 120_000 });
});

afterAll(async () => {
  collector.close().closeAllConnections();
  await locks?.close();
  await redis?.stop();
});

describe.each(PROJECTS)('README in a new project of $name', ({ cli, options, versions }) => {
  const installation = new Installation();
  const project = join(installation.folder, 'shop');
  let toolchain: Toolchain;
  let terminals: Terminals;

  beforeAll(async () => {
    toolchain = new Toolchain(versions);
    installation.install({ '@nestjs/cli': cli });
    const nest = 'node_modules/@nestjs/cli/bin/nest.js';
    installation.run(
      nest,
      'new',
      'shop',
      '--skip-git',
      '--skip-install',
      `--package-manager=${toolchain.manager}`,
      ...options,
    );
    const { port } = collector.address() as AddressInfo;
    terminals = await Terminals.open(project, { ...toolchain.env, OBSERVE_ENDPOINT: `http://127.0.0.1:${port}` });
  });

  afterAll(async () => {
    await terminals?.stopApplications();
    toolchain?.remove();
    installation.remove();
  });

  describe('without a server', () => {
    beforeAll(async () => {
      // The quick start uses the controller below the title.
      await follow('nestjs-locked');
      await follow('Quick start');
      await start('npm start', terminals.ports[0]);
    }, 900_000);
    afterAll(() => terminals.stopApplications());

    it('runs the two requests of the curl command one after the other', () => expectCurlToTakeTurns('Quick start'));
  });

  // This comes before the cron job. The generated test of Nest 10 does not close its application, so it never ends in
  // a project with any cron job.
  describe('with Redis', () => {
    beforeAll(async () => {
      terminals.useServer('REDIS_URL', 'redis://localhost:6379', redis.url);
      await follow('Locking across replicas');
    });

    it.each(['test', 'test:e2e'])('passes the generated tests of "npm run %s"', async (script) => {
      expect(await terminals.run(toolchain.translate(`npm run ${script} 2>&1`))).toContain('1 passed');
    });
  });

  describe('with two replicas on Redis', () => {
    beforeAll(async () => {
      await follow('LockService and LockInterceptor');
      await follow('Cron jobs');
      // README says this in words.
      const lines = [
        "+import { ScheduleModule } from '@nestjs/schedule';",
        "+import { InvoicesController } from './invoices.controller.js';",
        "+import { ReportsService } from './reports.service.js';",
        ...[' imports: [', '+ScheduleModule.forRoot(),', ' controllers: [', '+InvoicesController,'],
        ...[' providers: [', '+ReportsService,', ''],
      ];
      applyDiff('app.module.ts', lines.join('\n'));
      await start('npm start', terminals.ports[0]);
      await start(/`(PORT=.+?)`/.exec(getSection('Locking across replicas'))![1]!, terminals.ports[1]);
    }, 900_000);

    it('runs the two requests of the curl command one after the other', () =>
      expectCurlToTakeTurns('Locking across replicas'));

    it.each([
      ['@Locked', '/orders/ID/ship', 'order:7'],
      ['LockService.run', '/invoices/ID/send', 'invoice:7'],
      ['LockInterceptor', '/invoices/ID/cancel', 'invoice:7'],
    ])('lets /7 and /07 wait for one lock with %s, and refuses /+7', async (_, path, key) => {
      const { pending } = await locks.run(key, async () => {
        const requests = Promise.all(['7', '07'].map((id, replica) => post(replica, path.replace('ID', id))));
        await until('both requests wait', async () => (await locks.inspect(key)).waiters.length === 2);
        return { pending: requests };
      });
      expect((await pending).map(({ status }) => status)).toEqual([201, 201]);
      expect((await post(0, path.replace('ID', '+7'))).status).toBe(400);
      expect((await post(0, path.replace('ID', 'seven'))).status).toBe(400);
      expect(terminals.lines.join('\n')).not.toContain('has not found this handler');
    });

    it('runs each tick of the cron job on one replica', async () => {
      const getTicks = (): string[] => terminals.lines.flatMap((line) => /Sending the report for .+/.exec(line) ?? []);
      const before = getTicks().length;
      await until('two more ticks have run', () => getTicks().length >= before + 2);
      expect(getTicks()).toEqual([...new Set(getTicks())]);
    });
  });

  describe('with the database section of the guide', () => {
    const section = getSection('Writing to a database');
    let postgres: PostgresServer;

    beforeAll(async () => {
      await terminals.stopApplications();
      postgres = await startPostgres();
      // The guide leaves the setup of TypeORM to the documentation of Nest.
      const nestTypeOrm = /^1[01]\./.test(cli) ? /install `(.+?)` for that/.exec(section)![1] : '@nestjs/typeorm';
      await terminals.run(toolchain.translate(`npm install ${nestTypeOrm} typeorm pg`));
      // The guide says in words where its classes go.
      const lines = [
        "+import { TypeOrmModule } from '@nestjs/typeorm';",
        "+import { FencedWalletsController } from './fenced-wallets.controller.js';",
        "+import { FencedWalletsService } from './fenced-wallets.service.js';",
        ' imports: [',
        `+TypeOrmModule.forRoot({ type: 'postgres', url: '${postgres.url}', entities: [], synchronize: true }),`,
        ...[' controllers: [', '+FencedWalletsController,', ' providers: [', '+FencedWalletsService,', ''],
      ];
      applyDiff('app.module.ts', lines.join('\n'));
      await follow('Writing to a database');
      await start('npm start', terminals.ports[0]);
    }, 900_000);

    afterAll(async () => {
      await terminals.stopApplications();
      await postgres?.stop();
    });

    it('stores both deposits of the curl command, and their fence', async () => {
      const responses = await terminals.run(/^curl .+$/m.exec(section)![0]);
      expect(responses.match(/(?<="balance":)\d+/g)?.toSorted()).toEqual(['10', '20']);
      const { rows } = await postgres.admin.query('SELECT balance, lock_key FROM wallet, nestjs_locked_fences');
      expect(rows).toEqual([{ balance: 20, lock_key: 'wallet:7' }]);
    });
  });

  /** Installs the packages of a section, creates its files, and applies its diffs. */
  async function follow(heading: string): Promise<void> {
    const section = getSection(heading);
    const [, older] = /ith NestJS 10 or 11, write `(.+?)`/.exec(section) ?? [];
    for (const [, names = ''] of section.matchAll(/^npm install (.+)$/gm)) {
      const packages = names.split(' ').map((name) => {
        if (name === 'nestjs-locked') return pack(installation.folder);
        return /^1[01]\./.test(cli) && older?.startsWith(`${name}@`) ? older : name;
      });
      await terminals.run(toolchain.translate(`npm install ${packages.join(' ')}`));
    }
    for (const [, code, name] of section.matchAll(/^```ts\n(\/\/ (\S+)\n.*?)^```$/gms)) {
      // The flag refuses to replace a generated file.
      writeFileSync(join(project, 'src', name!), code!, { flag: 'wx' });
    }
    for (const [, name, diff] of section.matchAll(/^```diff\n \/\/ (\S+)\n(.*?)^```$/gms)) applyDiff(name!, diff!);
  }

  /** Changes the marked lines of a diff as a reader does: imports at the top, and the others beside the same code. */
  function applyDiff(name: string, diff: string): void {
    let code = readFileSync(join(project, 'src', name), 'utf8');
    for (const [, removed] of diff.matchAll(/^-(.*\n)/gm)) {
      expect(code).toContain(removed);
      code = code.replace(removed!, '');
    }
    const suffix = code.includes(".js';") ? '.js' : '';
    const additions = diff
      .replaceAll(/^-.*\n/gm, '')
      .matchAll(/(?:(\w+: \[|\w+\.forRoot\(\{)\n)?((?:^\+.*\n)+)(?: +(await [\w.]+))?/gm);
    for (const [, list, marked = '', call] of additions) {
      const added = marked.replaceAll(/^\+/gm, '').replaceAll(".js';", `${suffix}';`);
      if (list !== undefined) code = code.replace(list, `${list}\n${added}`);
      else code = call === undefined ? added + code : code.replace(call, added + call);
      expect(code).toContain(added);
    }
    installation.write(`shop/src/${name}`, code);
  }

  async function start(command: string, port: number): Promise<void> {
    await terminals.startApplication(toolchain.translate(command), STARTED);
    await until('the application listens', () => fetch(`http://127.0.0.1:${port}`, { method: 'HEAD' }));
  }

  async function expectCurlToTakeTurns(heading: string): Promise<void> {
    const [command] = /^curl .+$/m.exec(getSection(heading))!;
    const shipments = (await terminals.run(command)).matchAll(/"id":7,"startedAt":"(.+?)","endedAt":"(.+?)"/g);
    const times = Array.from(shipments, ([, startedAt, endedAt]) => [startedAt!, endedAt!])
      .toSorted()
      .flat();
    expect(times).toHaveLength(4);
    expect(times).toEqual(times.toSorted());
  }

  function post(replica: number, path: string): Promise<Response> {
    return fetch(`http://127.0.0.1:${terminals.ports[replica]}${path}`, { method: 'POST' });
  }
});

function getSection(heading: string): string {
  const section = PAGES.flatMap((page) => page.split(/^##? /m)).find((text) => text.startsWith(`${heading}\n`));
  if (section === undefined) throw new Error(`No page has the section "${heading}"`);
  return section;
}
