import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it } from '@jest/globals';
import { SeededRandom } from '../../simulation/kernel/seeded-random.js';
import { TestProcess } from '../../support/processes/test-process.js';
import { startPostgres } from '../../support/servers/postgres-server.js';
import { startRedisServer } from '../../support/servers/redis-server.js';
import { startZooKeeperServer } from '../../support/servers/zookeeper-server.js';
import { MovableClock } from '../../support/time/movable-clock.js';
import { until } from '../../support/time/until.js';
import { SEED } from '../seed.js';
import type { Message, Settings } from './jobs.process.js';

/** Together 1,000 ticks. `SECONDS_OF_TICKS=1000` makes a long run of it, with two jobs and ten times the faults. */
const SECONDS = Number(process.env['SECONDS_OF_TICKS'] ?? 100);
const JOBS = Math.max(2, Math.ceil(1_000 / SECONDS));
const SECOND = 1_000;
/** The clock of each replica, in seconds. */
const CLOCKS = [0, -2, 1];
const FAULTS = ['crash', 'pause', 'all are busy', 'deploy', 'restart of the server', 'crash of all'] as const;
/** The longer pauses end a session, and the shorter ones do not. */
const SESSION_MS = 6_000;
/** The outcomes which state that a tick did not run. */
const NOT_RUN = ['missed', 'skipped'];
const servers = {
  // With the default, everysec, a kill can lose confirmed writes if the disk is slow.
  redis: () => startRedisServer({ config: { appendonly: 'yes', appendfsync: 'no' } }),
  postgres: () => startPostgres(),
  // Like the other two, it does not wait for the disk. A busy disk would make it skip more ticks.
  zookeeper: () => startZooKeeperServer({ config: { maxSessionTimeout: SESSION_MS, forceSync: 'no' } }),
};

/** Replicas of `jobs.process.ts`, and what they have told of each run. */
class Replicas {
  readonly told = new Map<string, string[]>();
  readonly running: TestProcess[] = [];
  /** The runs whose outcome a replica was writing when it was killed. Their events may be lost. */
  readonly interrupted = new Set<string>();
  /** The runs whose outcome each replica is writing. */
  private readonly writing: Set<string>[] = [];

  constructor(
    private readonly settings: Settings,
    private readonly clocks: readonly Pick<MovableClock, 'env'>[],
  ) {}

  /** Starts all replicas, or one, after the end of the one before. */
  async start(signal: NodeJS.Signals = 'SIGKILL', only?: number): Promise<void> {
    const replace = async ({ env }: Pick<MovableClock, 'env'>, at: number): Promise<void> => {
      if (only !== undefined && only !== at) return;
      await this.running[at]?.stop(signal);
      if (signal === 'SIGKILL') this.writing[at]?.forEach((key) => this.interrupted.add(key));
      this.writing[at] = new Set();
      const replica = new TestProcess(join(import.meta.dirname, 'jobs.process.ts'), [JSON.stringify(this.settings)], {
        env,
      });
      let isReady = false;
      this.running[at] = replica;
      replica.onMessage((message) => {
        if (message === 'ready') isReady = true;
        else this.hear(at, message as Exclude<Message, 'ready'>);
      });
      await until('the replica has started', () => isReady);
    };
    await Promise.all(this.clocks.map(replace));
  }

  private hear(at: number, [key, what]: Exclude<Message, 'ready'>): void {
    if (what === 'writing') this.writing[at]!.add(key);
    else if (what === 'written') this.writing[at]!.delete(key);
    else this.told.set(key, [...(this.told.get(key) ?? []), what]);
  }

  count(key: string, ...whats: string[]): number {
    return (this.told.get(key) ?? []).filter((each) => whats.includes(each)).length;
  }

  /** Returns the key and all that the replicas have told of it, for the message of a failure. */
  describe(key: string): string {
    return `${key}: ${this.told.get(key)?.join(', ') ?? 'nothing'}`;
  }

  async end(): Promise<void> {
    await Promise.all(this.running.map((replica) => replica.stop()));
  }
}

function keyOf(job: number, time: number): string {
  return `job ${job}@${new Date(time).toISOString().replace('.000', '')}`;
}

it.concurrent.each(['redis', 'postgres', 'zookeeper'] as const)(
  `each of 1,000 ticks of decorated and run-time jobs runs once on %s, or is reported, while replicas and the server crash, pause and restart (seed ${SEED})`,
  async (kind) => {
    const dice = new SeededRandom(SEED);
    const clocks = CLOCKS.map(() => new MovableClock());
    clocks.forEach((clock, at) => clock.move(CLOCKS[at]!));
    const server = await servers[kind]();
    const { port } = server;
    const address = kind === 'zookeeper' ? { kind, ports: [port], sessionTimeoutMs: SESSION_MS } : { kind, port };
    const replicas = new Replicas({ address, jobs: JOBS, busyMs: 0 }, clocks);
    /** Times in which no tick can run. */
    const gaps: { readonly from: number; readonly until: number }[] = [];
    const busyTimes: typeof gaps = [];
    const disturb = async (fault: (typeof FAULTS)[number]): Promise<void> => {
      const [at, ms, from] = [dice.below(CLOCKS.length), 2_000 + dice.below(3_000), Date.now()];
      if (fault === 'crash') await replicas.start('SIGKILL', at);
      else if (fault === 'deploy') for (const each of CLOCKS.keys()) await replicas.start('SIGTERM', each);
      else if (fault === 'all are busy') {
        await Promise.all([sleep(ms), ...replicas.running.map((each) => each.send(ms))]);
        busyTimes.push({ from, until: Date.now() });
      } else if (fault === 'pause') {
        replicas.running[at]!.pause();
        await sleep(ms);
        replicas.running[at]!.resume();
      } else {
        await (fault === 'crash of all'
          ? replicas.start()
          : server
              .kill()
              .then(() => sleep(ms))
              .then(() => server.restart()));
        const back = Date.now();
        await until('ticks run again', () =>
          [0, 1, 2].some((n) => replicas.told.has(keyOf(0, back - (back % SECOND) + n * SECOND))),
        );
        // Only one job is known to have run since the previous gap, so a gap that follows at once continues it.
        const previous = gaps.at(-1);
        const isContinued = previous !== undefined && from - previous.until < 3 * SECOND;
        gaps.push({ from: isContinued ? previous.from : from, until: Date.now() });
      }
    };
    try {
      await replicas.start();
      await until('the first ticks have run', () => replicas.told.size > 5 * JOBS);
      const first = Math.ceil(Date.now() / SECOND) * SECOND + 3 * SECOND;
      for (let count = 0; count < FAULTS.length || Date.now() < first + SECONDS * SECOND; count += 1) {
        await sleep(dice.below(2_000));
        await disturb(FAULTS[count] ?? dice.oneOf(...FAULTS));
      }
      const ticks = Array.from({ length: Math.floor((Date.now() - first) / SECOND) }, (_, n) => first + n * SECOND);
      const keysOf = (times: readonly number[]) =>
        times.flatMap((time) => Array.from({ length: JOBS }, (_, job) => keyOf(job, time)));
      const has = (key: string, ...whats: string[]): boolean => replicas.count(key, ...whats) > 0;
      const open = (): string[] =>
        keysOf(ticks).filter(
          (key) => !has(key, 'ended', 'crashed', 'unknown', ...NOT_RUN) && !replicas.interrupted.has(key),
        );
      await until('each tick has an outcome', () => sleep(500).then(() => open().length === 0), 120_000).catch(
        () => undefined,
      );

      // The ticks of a short outage are skipped, and not missed. On a busy machine, an outage may take longer than that.
      const long = gaps.filter((gap) => gap.until - gap.from > 20 * SECOND);
      const hadReplica = ticks.filter((tick) => !long.some((gap) => tick > gap.from - 10 * SECOND && tick < gap.until));
      // The clocks differ by 3 s. A tick of a calm time is skipped only if the machine holds up all replicas for a second.
      const stalls = [...gaps, ...busyTimes];
      const undisturbed = keysOf(
        ticks.filter((tick) => !stalls.some(({ from, until: end }) => tick > from - 2 * SECOND && tick < end + SECOND)),
      );
      const all = [...replicas.told.keys()].filter((key) => key.startsWith('job'));
      const counts = ['crashed', 'unknown', ...NOT_RUN].map(
        (what) => `${all.filter((key) => has(key, what)).length} ${what}`,
      );
      const interrupted = `${replicas.interrupted.size} outcomes being written at a kill`;
      console.log(
        `${kind}, seed ${SEED}: ${ticks.length * JOBS} ticks (${undisturbed.length} in calm times), ${counts.join(', ')}, ${interrupted}`,
      );
      const describe = (keys: readonly string[]): string[] => keys.map((key) => replicas.describe(key));
      expect({
        withoutOutcome: describe(open()),
        twice: describe(
          all.filter((key) => replicas.count(key, 'began', ...NOT_RUN) > 1 || replicas.count(key, 'crashed') > 1),
        ),
        notRun: describe(keysOf(hadReplica).filter((key) => has(key, 'unknown', 'missed'))),
        mostHaveRun: undisturbed.filter((key) => has(key, 'began')).length > 0.8 * undisturbed.length,
        hasCrashes: all.some((key) => has(key, 'crashed')),
      }).toEqual({ withoutOutcome: [], twice: [], notRun: [], mostHaveRun: true, hasCrashes: true });
    } finally {
      await replicas.end();
      await server.stop();
      for (const clock of clocks) clock.remove();
    }
  },
  600_000 + SECONDS * SECOND,
);

it.concurrent('the job at the start runs once, although all replicas are busy then', async () => {
  const server = await startRedisServer();
  const replicas = new Replicas({ address: { kind: 'redis', port: server.port }, jobs: 0, busyMs: 1_500 }, [
    { env: {} },
    { env: {} },
  ]);
  try {
    await replicas.start();
    await until('the job has ended', () => replicas.count('Start.migrate@start', 'completed') > 0);
    // The other replica could run it now.
    await sleep(3 * SECOND);
    expect([...replicas.told]).toEqual([['Start.migrate@start', ['began', 'ended', 'completed']]]);
  } finally {
    await replicas.end();
    await server.stop();
  }
});
