// Checks each row of "Production settings" in docs/backends/redis.md. The control is the same run without that advice.
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, describe, expect, it } from '@jest/globals';
import type { RedisConfig } from '../../support/servers/redis-server.js';
import { REDIS_DEPLOYMENTS, type RedisDeployment, untilPromoted, untilStandbysOnline } from './redis-deployments.js';
import { runUntilKilled } from './run-until-killed.js';
import { type ApplicationOptions, startRedisApplication } from './start-redis-application.js';
import type { OnCleanup } from './topologies.js';
import { type Damage, OLD_METHODS, SHARED_KEYS, type TrafficResult, WalletTraffic } from './wallet-traffic.js';

type Kind = keyof typeof REDIS_DEPLOYMENTS;

interface Setup {
  readonly config: RedisConfig;
  readonly options: ApplicationOptions;
  /** The `leaseMs` of each long method. */
  readonly longLeaseMs?: number;
  /** The commands of a planned failover, each after the server that receives it. */
  readonly commands: readonly (readonly [server: string, command: string])[];
}

const PAGE = readFileSync(new URL('../../../docs/backends/redis.md', import.meta.url), 'utf8');
/** How the row of each kind of deployment begins. */
const ROWS: Record<Kind, string> = {
  single: 'A single server',
  hosted: 'A hosted primary with one standby',
  Sentinel: 'Sentinel or Cluster',
  Cluster: 'Sentinel or Cluster',
};
/** How long the methods go on after the servers have recovered. A default lease and a default wait end in that time. */
const AFTERMATH_MS = 22_000;
const NO_DAMAGE: Damage = { overlaps: 0, lostUpdates: 0, failedCalls: 0 };

/** Each fault resolves when the servers have recovered. */
const FAULTS = {
  // The replica is killed in a short method.
  'a killed replica': ({ address }, { options }) =>
    runUntilKilled('killed-redis-replica.process.ts', JSON.stringify([SHARED_KEYS[0], address, options])),

  'a clean restart': (deployment) => restartPrimary(deployment, 'SIGTERM'),
  'a crash and restart': (deployment) => restartPrimary(deployment, 'SIGKILL'),

  async 'a missing standby'({ primary, standbys }) {
    await standbys[0]!.kill();
    // This is longer than a call waits, so calls that need this standby would fail.
    await sleep(25_000);
    await standbys[0]!.restart();
    await untilStandbysOnline(primary, standbys.length);
  },

  async 'a failover'({ primary, standbys, replacePrimary }) {
    // The last writes of the primary reach no standby. On the loopback interface, that would not happen by chance.
    for (const standby of standbys) standby.pause();
    await primary.admin.client('KILL', 'TYPE', 'REPLICA');
    await sleep(2_000);
    await primary.kill();
    for (const standby of standbys) standby.resume();
    await replacePrimary?.();
    await untilStandbysOnline(await untilPromoted(standbys), standbys.length - 1);
  },

  'a planned failover': (deployment, setup) => failOverAsPlanned(deployment, setup, 0),
  'a slow planned failover': (deployment, setup) => failOverAsPlanned(deployment, setup, 5_000),
} satisfies Record<string, (deployment: RedisDeployment, setup: Setup) => Promise<void>>;
type Fault = keyof typeof FAULTS;

/** What the page says about a fault. */
const PROMISES = {
  'costs nothing': ({ total }) => expect(total).toEqual(NO_DAMAGE),
  'keeps all locks': ({ old, total }) => {
    expect(old).toEqual(NO_DAMAGE);
    expect(total).toMatchObject({ overlaps: 0, lostUpdates: 0 });
  },
  'keeps all but the latest locks': ({ old }) => expect(old).toEqual(NO_DAMAGE),
  'keeps all but the latest locks, and calls wait': ({ old, short }) => {
    expect(old).toEqual(NO_DAMAGE);
    expect(short.failedCalls).toBe(0);
  },
  'loses all locks': ({ old }) => expect(old).toMatchObject({ overlaps: OLD_METHODS, failedCalls: OLD_METHODS }),
} satisfies Record<string, (result: TrafficResult) => void>;

const SCENARIOS: [Kind, Fault, keyof typeof PROMISES][] = [
  ['single', 'a killed replica', 'costs nothing'],
  ['single', 'a clean restart', 'costs nothing'],
  ['single', 'a crash and restart', 'keeps all but the latest locks, and calls wait'],
  ['hosted', 'a killed replica', 'costs nothing'],
  ['hosted', 'a clean restart', 'costs nothing'],
  ['hosted', 'a crash and restart', 'loses all locks'],
  ['hosted', 'a missing standby', 'costs nothing'],
  ['hosted', 'a failover', 'keeps all but the latest locks'],
  ...(['Sentinel', 'Cluster'] as const).flatMap((kind): typeof SCENARIOS => [
    [kind, 'a killed replica', 'costs nothing'],
    [kind, 'a clean restart', 'keeps all locks'],
    [kind, 'a crash and restart', 'keeps all but the latest locks'],
    [kind, 'a missing standby', 'costs nothing'],
    [kind, 'a failover', 'keeps all locks'],
    [kind, 'a planned failover', 'keeps all locks'],
  ]),
  ['Sentinel', 'a slow planned failover', 'keeps all locks'],
];

describe('the production settings of Redis', () => {
  const table: string[] = [];
  afterAll(() => {
    const legend = 'Keys with overlaps (old + recent + short), lost updates, failed calls, and the longest short call';
    process.stdout.write([legend, formatRow('', 'advice', 'control'), ...table.toSorted(), ''].join('\n'));
  });

  it.concurrent.each(SCENARIOS)('%s: %s %s', async (kind, fault, promise) => {
    const advice = readAdvice(kind);
    const commands = advice.commands.filter(([, text]) => text.includes('FAILOVER'));
    const withoutAdvice = { config: {}, options: {}, commands };

    const [advised, control] = await Promise.all([measure(kind, fault, advice), measure(kind, fault, withoutAdvice)]);

    table.push(formatRow(`${kind}, ${fault}`, formatResult(advised), formatResult(control)));
    PROMISES[promise](advised);
    // If both runs lose all locks, only chance decides which of them had more at that moment.
    const group = promise === 'loses all locks' ? 'old' : 'total';
    expect(advised[group].overlaps).toBeLessThanOrEqual(control[group].overlaps);
    expect(advised.warnings).toEqual([]);
  });

  it.concurrent('minReplicas without a spare standby fails calls, but running methods keep their keys', async () => {
    const setup = { config: {}, options: { minReplicas: 1 }, commands: [] };

    const { old, short, total } = await measure('hosted', 'a missing standby', setup);

    expect(total).toMatchObject({ overlaps: 0, lostUpdates: 0 });
    expect(old.failedCalls).toBe(OLD_METHODS);
    expect(short.failedCalls).toBeGreaterThan(0);
  });
});

/** Reads the settings of a row, the lease for long methods, and the commands of a planned failover. */
function readAdvice(kind: Kind): Setup {
  const row = PAGE.split('\n').find((line) => line.startsWith(`| ${ROWS[kind]}`));
  if (row === undefined) throw new Error(`docs/backends/redis.md has no row "${ROWS[kind]}"`);
  const config: Record<string, string> = {};
  const options: { leaseMs?: number; minReplicas?: number } = {};
  for (const [, name, value] of row.split('|')[2]!.matchAll(/`([\w-]+):? ([^`]+)`/g)) {
    if (name === 'leaseMs' || name === 'minReplicas') options[name] = Number(value!.replaceAll('_', ''));
    else config[name!] = value!;
  }
  const pattern =
    kind === 'Cluster'
      ? /send `(?<command>CLUSTER [^`]+)` to a (?<server>\w+)/g
      : /^redis-cli -h (?<server>\w+)(?: -p \d+)? (?<command>.+)$/gm;
  const commands = [...PAGE.matchAll(pattern)].map(({ groups }) => [groups!['server']!, groups!['command']!] as const);
  // The page needs the longer lease only for the rows with a standby.
  return { config, options, commands, ...(kind !== 'single' && { longLeaseMs: readLongLeaseMs() }) };
}

function readLongLeaseMs(): number {
  const [, value] = /`leaseMs: ([\d_]+)` on each method/.exec(PAGE) ?? [];
  if (value === undefined) throw new Error('docs/backends/redis.md has no lease for long methods');
  return Number(value.replaceAll('_', ''));
}

/** Starts servers and applications, causes the fault under traffic, and returns what it has cost. */
async function measure(kind: Kind, fault: Fault, setup: Setup) {
  const cleanups: (() => unknown)[] = [];
  const onCleanup: OnCleanup = (cleanup) => cleanups.push(cleanup);
  try {
    const deployment = await REDIS_DEPLOYMENTS[kind](setup.config, onCleanup);
    const start = async () => {
      const application = await startRedisApplication(deployment.address, setup.options);
      onCleanup(() => application.app.close());
      return application;
    };
    const [first, second, idle] = [await start(), await start(), await start()];
    await first.backend.verify();
    const { warnings } = first.backend;
    const traffic = new WalletTraffic(first.locks, second.locks, setup.longLeaseMs);
    onCleanup(() => traffic.finish());
    await traffic.start();
    await sleep(3_000);
    const adding = traffic.addLongMethods();
    await sleep(1_000);
    // A lock has survived only if it lasts longer than the lease that it had before the fault.
    const leaseEndsAt = performance.now() + (setup.longLeaseMs ?? 0);

    await FAULTS[fault](deployment, setup);

    await traffic.askForHeldKeys(idle.locks);
    await Promise.all([adding, sleep(Math.max(AFTERMATH_MS, leaseEndsAt - performance.now()))]);
    for (const { locks } of [first, second, idle]) await traffic.verifyRecovery(locks);
    await traffic.askForHeldKeys(idle.locks);
    return { ...(await traffic.finish()), warnings };
  } finally {
    for (const cleanup of cleanups.toReversed()) await cleanup();
  }
}

async function restartPrimary({ primary, standbys }: RedisDeployment, signal: NodeJS.Signals): Promise<void> {
  // A single server has the default lease, of which less than 7 s may be left. Its start also takes time.
  await Promise.all([primary.kill(signal), sleep(standbys.length === 0 ? 2_000 : 5_000)]);
  await primary.restart();
  await untilStandbysOnline(primary, standbys.length);
}

/** Sends the commands, `gapMs` apart. Resolves as soon as an idle application could write to the old primary again. */
async function failOverAsPlanned(deployment: RedisDeployment, { commands }: Setup, gapMs: number): Promise<void> {
  const { primary, standbys, sentinel } = deployment;
  const servers = new Map(Object.entries({ primary, sentinel, standby: standbys[0] }));
  for (const [index, [server, command]] of commands.entries()) {
    if (index > 0) await sleep(gapMs);
    const [name, ...args] = command.split(' ');
    await servers.get(server)!.admin.call(name!, ...args);
  }
  await untilStandbysOnline(await untilPromoted(standbys), 1);
  // A pause of writes also delays this command, which a standby accepts too.
  await primary.admin.publish('pause', 'ended');
}

function formatResult({ old, recent, short, total, longestShortCallMs }: TrafficResult): string {
  const overlaps = [old, recent, short].map((damage) => damage.overlaps).join(' + ');
  return `${overlaps}, ${total.lostUpdates} lost, ${total.failedCalls} failed, ${longestShortCallMs} ms`;
}

function formatRow(scenario: string, advised: string, control: string): string {
  return `${scenario.padEnd(34)}| ${advised.padEnd(43)}| ${control}`;
}
