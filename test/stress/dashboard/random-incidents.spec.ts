import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, expect, it } from '@jest/globals';
import type { Finding, Verdict } from '../../../lib/features/diagnostics/survey/survey.interface.js';
import { compileReplica, Replica, runStatus } from '../../integration/dashboard/replica.js';
import type { Workload } from '../../integration/dashboard/replica.process.js';
import { SeededRandom } from '../../simulation/kernel/seeded-random.js';
import type { CompiledSources } from '../../support/processes/compiled-sources.js';
import { TcpProxy } from '../../support/proxies/tcp-proxy.js';
import { findFreePort } from '../../support/servers/free-port.js';
import { startPostgres } from '../../support/servers/postgres-server.js';
import { startRedisServer } from '../../support/servers/redis-server.js';
import type { TestServer } from '../../support/servers/test-server.js';
import { until } from '../../support/time/until.js';
import { SEED } from '../seed.js';

/** No page may be calm if most calls of a replica have failed for this long. */
const FAILING_MS = 20_000;
const SAMPLE_MS = 5_000;
const RECOVERY_MS = 300_000;
/** An interval that is longer than the test. */
const ONCE_MS = 7_200_000;

type Repair = () => unknown;

interface Store {
  readonly server: TestServer & { readonly port: number; readonly url: string };
  /** The ways in which the store answers reads and refuses writes. */
  readonly refusals: Readonly<Record<string, () => Promise<Repair>>>;
  pause(): Promise<Repair>;
}

/** A replica with its own connection to the store. */
interface Member {
  readonly replica: Replica;
  readonly proxy: TcpProxy;
  /** Since when most of its calls have failed without a break. */
  failingSince?: number | undefined;
}

/** The part of a verdict that the page and the output of `status` have in common. */
interface Summary {
  readonly state: Verdict['state'];
  readonly findings: readonly Pick<Finding, 'kind' | 'severity' | 'sentence' | 'remedy'>[];
  readonly gaps: readonly object[];
}

/** What a page or `status` has said. */
interface Look extends Partial<Summary> {
  readonly viewer: Member | 'status';
  readonly startedAt: number;
  /** Whether a replica had been failing for `FAILING_MS` at the start of the look, and still was at its end. */
  readonly mustAlarm: boolean;
}

interface Fault {
  start(member: Member): Promise<Repair>;
  /** The kinds of findings with which every viewer may name the fault. */
  readonly kinds: readonly string[];
  /** Whether the fault is that of one replica, which the findings of the other viewers must name. */
  readonly isLocal?: boolean;
}

/** Three replicas that serve calls all the time, while their pages and `status` are looked at. */
class Shop {
  readonly members: Member[] = [];
  readonly looks: Look[] = [];
  private readonly stopped = new AbortController();
  private readonly loops: Promise<void>[] = [];

  constructor(
    private readonly store: Store,
    readonly statusProxy: TcpProxy,
  ) {}

  /** Starts a replica at this index, and waits until it has reported. Returns the one that it replaces. */
  async startMember(index: number): Promise<Member | undefined> {
    const proxy = await TcpProxy.start(this.store.server.port);
    const replica = await Replica.start(program, this.getUrl(proxy));
    const previous = this.members[index];
    const member: Member = (this.members[index] = { replica, proxy });
    replica.execute({ type: 'serve' });
    await until(
      'it has served for longer than a report takes',
      () => replica.lines.filter((line) => line === 'served').length > 25,
    );
    this.repeat(2_000, member, () => this.look(member, () => getPage(replica)));
    let lineCount = replica.lines.length;
    this.repeat(SAMPLE_MS, member, async () => {
      const lines = replica.lines.slice(lineCount, (lineCount = replica.lines.length));
      const count = (outcome: string): number => lines.filter((line) => line === outcome).length;
      member.failingSince = count('failed') > count('served') ? (member.failingSince ?? performance.now()) : undefined;
    });
    return previous;
  }

  watchStatus(): void {
    this.repeat(2_000, undefined, () => this.look('status', () => runStatus(program, this.getUrl(this.statusProxy))));
  }

  async stop(): Promise<void> {
    this.stopped.abort();
    await Promise.all(this.members.map(({ replica }) => replica.stop()));
    await Promise.all(this.loops);
    for (const { proxy } of this.members) proxy.close();
    this.statusProxy.close();
  }

  getUrl(proxy: TcpProxy): string {
    const { port, url } = this.store.server;
    return url.replace(`:${port}`, `:${proxy.port}`);
  }

  private repeat(pauseMs: number, member: Member | undefined, step: () => Promise<void>): void {
    const isNeeded = (): boolean => member === undefined || this.members.includes(member);
    const loop = async (): Promise<void> => {
      while (!this.stopped.signal.aborted && isNeeded()) {
        await step();
        await sleep(pauseMs);
      }
    };
    this.loops.push(loop());
  }

  private async look(viewer: Look['viewer'], read: () => Promise<Summary | undefined>): Promise<void> {
    const startedAt = performance.now();
    const findFailing = (): Member[] =>
      this.members.filter(({ failingSince = Infinity }) => startedAt - failingSince >= FAILING_MS - SAMPLE_MS);
    const failing = findFailing();
    const verdict = await read();
    const mustAlarm = findFailing().some((member) => failing.includes(member));
    if (verdict !== undefined) this.looks.push({ ...verdict, viewer, startedAt, mustAlarm });
  }
}

let program: CompiledSources;
beforeAll(() => void (program = compileReplica()));
afterAll(() => program[Symbol.dispose]());

it.concurrent.each([
  ['Redis', startRedisStore],
  ['PostgreSQL', startPostgresStore],
])(
  `the pages and status name random faults on %s, and are calm before and after them (SEED=${SEED})`,
  async (name, startStore) => {
    const store = await startStore();
    const shop = new Shop(store, await TcpProxy.start(store.server.port));
    try {
      for (const index of [0, 1, 2]) await shop.startMember(index);
      shop.watchStatus();
      const random = new SeededRandom(SEED + name.length);
      await deploy(shop);
      await runHealthyWorkloads(shop, random);
      expect(shop.looks.flatMap(listAlarms)).toEqual([]);
      await expectCalm(shop, performance.now());

      const faults = Object.entries(createFaults(store, shop, random));
      const rows = [];
      while (faults.length > 0) {
        const [[faultName, fault] = []] = faults.splice(random.below(faults.length), 1);
        if (fault !== undefined) rows.push({ fault: faultName, namedAfterSeconds: await apply(shop, fault, random) });
      }
      await expectCalm(shop, performance.now() + RECOVERY_MS);

      const required = shop.looks.filter(({ mustAlarm }) => mustAlarm);
      console.log(`${name}: ${shop.looks.length} looks, ${required.length} of them while calls failed`, rows);
      expect(required.length).toBeGreaterThan(10);
      expect(required.filter(({ state }) => state === 'ok')).toEqual([]);
      // The number of findings does not grow with that of the keys.
      const findings = shop.looks.map((look) => look.findings ?? []);
      expect(
        findings.filter((each) => each.filter(({ sentence }) => sentence.includes('`invoice:')).length > 2),
      ).toEqual([]);
      expect(findings.flat().filter(({ remedy }) => remedy.includes('limit'))).toEqual([]);
    } finally {
      await shop.stop();
      await store.server.stop();
    }
  },
  3_600_000,
);

/** Replaces each replica as a rolling deploy does, and watches until a silence would have been noticed. */
async function deploy(shop: Shop): Promise<void> {
  for (const index of shop.members.keys()) {
    const old = await shop.startMember(index);
    await old?.replica.stop('SIGTERM');
    old?.proxy.close();
  }
  await sleep(FAILING_MS);
}

/** Runs work that takes long, skips ticks or falls silent, and in which no call fails. */
async function runHealthyWorkloads(shop: Shop, random: SeededRandom): Promise<void> {
  const drawMs = (seconds: number): number => 1_000 * seconds + random.below(1_000 * seconds);
  const patient = { waitMs: 600_000 };
  const runMs = drawMs(6);
  for (const { replica } of shop.members) {
    replica.execute({ type: 'work', key: 'migration', options: patient, holdMs: drawMs(10), intervalMs: ONCE_MS });
    replica.execute({
      type: 'work',
      key: 'video',
      options: { ...patient, mode: { limit: 2 } },
      holdMs: drawMs(8),
      intervalMs: 20_000,
    });
    replica.execute({
      type: 'repeat',
      operation: 'Cache.refresh',
      key: 'cache',
      waitMs: 0,
      holdMs: drawMs(6),
      pauseMs: 1_000,
    });
    const options = { ...patient, operation: 'Carts.update' };
    replica.execute({
      type: 'work',
      key: 'cart:#',
      keyCount: 20 + random.below(200),
      options,
      holdMs: 200,
      intervalMs: 250,
    });
    replica.execute({ type: 'poll', runMs });
  }
  for (const ending of ['exits', 'is frozen']) {
    const script = await Replica.start(program, shop.getUrl(shop.statusProxy));
    try {
      script.execute({ type: 'work', key: 'seed', options: patient, holdMs: 0, intervalMs: ONCE_MS });
      await script.untilPrinted('served');
      await sleep(random.below(3_000));
      if (ending === 'exits') continue;
      script.pause();
      await sleep(FAILING_MS);
    } finally {
      await script.stop();
    }
  }
  await sleep(FAILING_MS);
  for (const { replica } of shop.members) replica.execute({ type: 'continue' });
  expect(shop.members.flatMap(({ replica }) => replica.lines)).not.toContain('failed');
}

/** Keeps a fault until all viewers have named it, and for long enough to test the rule. Returns the first duration. */
async function apply(shop: Shop, { isLocal, kinds, start }: Fault, random: SeededRandom): Promise<number> {
  // A replica can only go silent if it has reported since the last fault.
  await until('no replica fails', () => shop.members.every(({ failingSince }) => failingSince === undefined));
  await sleep(SAMPLE_MS + random.below(SAMPLE_MS));
  const target = random.oneOf(...shop.members);
  const repair = await start(target);
  const startedAt = performance.now();
  const viewers = ['status', ...shop.members.filter((member) => !isLocal || member !== target)];
  const namesFault = ({ findings = [] }: Look): boolean =>
    findings.some(
      ({ kind, sentence, severity }) =>
        severity !== 'notice' && kinds.includes(kind) && (!isLocal || sentence.includes(target.replica.name)),
    );
  try {
    await until(`all viewers have found ${kinds.join(' or ')}`, () =>
      viewers.every((viewer) =>
        shop.looks.some((look) => look.viewer === viewer && look.startedAt > startedAt && namesFault(look)),
      ),
    );
    const namedAfterMs = performance.now() - startedAt;
    await sleep(Math.max(0, FAILING_MS + 2 * SAMPLE_MS + random.below(SAMPLE_MS) - namedAfterMs));
    return Math.round(namedAfterMs / 1_000);
  } catch (cause) {
    throw new Error(`The last looks found: ${JSON.stringify(shop.looks.slice(-8).map(listAlarms))}`, { cause });
  } finally {
    await repair();
  }
}

function createFaults({ pause, refusals }: Store, shop: Shop, random: SeededRandom): Record<string, Fault> {
  const overload = async ({ replica }: Member, workload: Omit<Workload, 'intervalMs'>): Promise<Repair> => {
    replica.execute({ type: 'work', intervalMs: 100, ...workload });
    return () => replica.execute({ type: 'continue' });
  };
  const silence = { kinds: ['silent-process'], isLocal: true };
  return {
    ...Object.fromEntries(
      Object.entries(refusals).map(([name, start]) => [name, { start, kinds: ['backend-refuses-locks'] }]),
    ),
    'paused store': { kinds: ['backend-down'], start: pause },
    'unreachable store': {
      kinds: ['backend-down'],
      start: async () => cut([shop.statusProxy, ...shop.members.map(({ proxy }) => proxy)], random),
    },
    'cut-off replica': { ...silence, start: async ({ proxy }) => cut([proxy], random) },
    'paused replica': { ...silence, start: async ({ replica }) => (replica.pause(), () => replica.resume()) },
    'killed replica': {
      ...silence,
      async start(member) {
        await member.replica.stop();
        member.proxy.close();
        return () => shop.startMember(shop.members.indexOf(member));
      },
    },
    'hung holder': {
      kinds: ['long-hold'],
      start(member) {
        member.replica.execute({ type: 'hang', key: 'stock' });
        return overload(member, { key: 'stock', options: { waitMs: 2_000 }, holdMs: 0 });
      },
    },
    'overloaded key': {
      kinds: ['timeouts'],
      start: (member) =>
        overload(member, {
          key: 'sale',
          options: { operation: 'Sale.buy', waitMs: 500 + random.below(8_000) },
          holdMs: 1_000,
        }),
    },
    'slow provider behind many keys': {
      kinds: ['timeouts'],
      start(member) {
        const [keyCount, options] = [
          10 + random.below(10),
          { operation: 'Orders.pay', waitMs: 500 + random.below(2_000) },
        ];
        return overload(member, { key: 'invoice:#', keyCount, options, holdMs: 7_000 + random.below(5_000) });
      },
    },
    'invalid key': {
      kinds: ['failed-calls'],
      start: (member) =>
        overload(member, { key: 'nestjs-locked:#', keyCount: 1_000, options: { operation: 'Carts.add' }, holdMs: 0 }),
    },
    'work that outlasts maxHoldMs': {
      kinds: ['lost-locks'],
      start: (member) =>
        overload(member, {
          key: 'payment:#',
          options: { operation: 'Payments.send', maxHoldMs: 1_000 },
          holdMs: 2_000,
        }),
    },
  };
}

/** Refuses the connections, or lets their bytes vanish. */
function cut(proxies: readonly TcpProxy[], random: SeededRandom): Repair {
  const isSilent = random.chance(0.5);
  for (const proxy of proxies) {
    if (isSilent) proxy.toServer.blackHole();
    else {
      proxy.refuse();
      proxy.resetConnections();
    }
  }
  return () =>
    Promise.all(
      proxies.map((proxy) => {
        proxy.resetConnections();
        proxy.toServer.forward();
        return proxy.accept();
      }),
    );
}

/** Expects that the first look of each viewer after this time is calm. */
async function expectCalm(shop: Shop, from: number): Promise<void> {
  await sleep(Math.max(0, from - performance.now()));
  for (const viewer of ['status', ...shop.members]) {
    const look = await until('there is a look', () =>
      shop.looks.find((each) => each.viewer === viewer && each.startedAt >= from),
    );
    expect({ state: look.state, alarms: listAlarms(look), gaps: look.gaps }).toEqual({
      state: 'ok',
      alarms: [],
      gaps: [],
    });
  }
}

function listAlarms({ findings = [] }: Look): string[] {
  return findings.filter(({ severity }) => severity !== 'notice').map(({ sentence }) => sentence);
}

/** Returns undefined if the replica does not answer, which the page shows as "Not known". */
async function getPage({ url }: Replica): Promise<Verdict | undefined> {
  const headers = { 'content-type': 'application/json', 'sec-fetch-site': 'same-origin' };
  try {
    const signal = AbortSignal.timeout(10_000);
    const response = await fetch(`${url}/locks/state`, { method: 'POST', headers, body: '{}', signal });
    return ((await response.json()) as { state: Verdict }).state;
  } catch {
    return undefined;
  }
}

async function startRedisStore(): Promise<Store> {
  const server = await startRedisServer();
  const { admin } = server;
  const refusals: Store['refusals'] = {
    async 'full store'() {
      await admin.config('SET', 'maxmemory', '1');
      return () => admin.config('SET', 'maxmemory', '0');
    },
    async 'read-only store'() {
      await admin.replicaof('127.0.0.1', await findFreePort());
      return () => admin.replicaof('NO', 'ONE');
    },
  };
  return { server, refusals, pause: async () => (server.pause(), () => server.resume()) };
}

async function startPostgresStore(): Promise<Store> {
  const server = await startPostgres();
  const setReadOnly = async (value: 'on' | 'off'): Promise<void> => {
    await server.admin.query(`ALTER SYSTEM SET default_transaction_read_only = ${value}`);
    await server.admin.query('SELECT pg_reload_conf()');
  };
  // Each connection has a process of its own.
  const pause = async (): Promise<Repair> => {
    server.pause();
    const pids = readFileSync(`/proc/${server.pid}/task/${server.pid}/children`, 'utf8').trim().split(' ');
    const signal = (name: NodeJS.Signals): void => pids.forEach((pid) => process.kill(Number(pid), name));
    signal('SIGSTOP');
    return () => (signal('SIGCONT'), server.resume());
  };
  return {
    server,
    pause,
    refusals: { 'read-only store': () => setReadOnly('on').then(() => () => setReadOnly('off')) },
  };
}
