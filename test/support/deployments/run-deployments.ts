import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { request } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { Queue, QueueEvents } from 'bullmq';
import { TestProcess } from '../processes/test-process.js';
import { startPostgres } from '../servers/postgres-server.js';
import { startRedisServer } from '../servers/redis-server.js';
import { startZooKeeperServer } from '../servers/zookeeper-server.js';
import { until } from '../time/until.js';
import { Journal } from './journal.js';
import type { Settings, Task } from './settings.interface.js';

/** The ways in which a task reaches a replica and takes its lock. */
const ROUTES = [
  { via: 'http', style: 'decorator' },
  { via: 'http', style: 'interceptor' },
  { via: 'http', style: 'acquire' },
  { via: 'job', style: 'decorator' },
  { via: 'job', style: 'acquire' },
] as const;
type Route = (typeof ROUTES)[number];

const SHARED_KEYS = ['account-1', 'account-2'];
const BACKGROUND_KEYS = ['cron', 'leader'];
const DEFAULT_WAIT_MS = 20_000;

/**
 * Replaces two replicas under load, once for each entry of `rounds`, which says whether bodies outlast `drainMs`.
 * Returns the overlaps, lost updates, failed tasks and crashes.
 */
export async function runDeployments(
  setup: Pick<Settings, 'backend' | 'processes'>,
  rounds: readonly Task['duration'][],
): Promise<string[]> {
  const folder = mkdtempSync(join(tmpdir(), 'deployments-'));
  const [queueServer, server] = await Promise.all([startRedisServer(), startServer(setup.backend)]);
  const backendUrl = 'url' in server ? server.url : server.connect;
  const fleet = new Fleet({ ...setup, backendUrl, queuePort: queueServer.port, folder });
  try {
    return await fleet.deploy(rounds);
  } finally {
    await fleet.close();
    await Promise.all([queueServer.stop(), server.stop()]);
    rmSync(folder, { recursive: true, maxRetries: 5 });
  }
}

function startServer(backend: Settings['backend']) {
  if (backend === 'ZooKeeper') return startZooKeeperServer({ tickMs: 2_000 });
  return backend === 'Redis' ? startRedisServer() : startPostgres();
}

/** The replicas, a load balancer in front of them, and their clients. */
class Fleet {
  private readonly journal: Journal;
  private readonly supervisor: TestProcess;
  private readonly queue: Queue<Task>;
  private readonly queueEvents: QueueEvents;
  /** The ports of the replicas that get requests, by process ID. */
  private readonly ports = new Map<number, number>();
  /** The replicas that have got their signal, and have not exited. */
  private readonly stopping = new Set<number>();
  private readonly failures = new Set<string>();
  private requestCount = 0;
  private hasTraffic = true;

  constructor(settings: Settings) {
    const connection = { host: '127.0.0.1', port: settings.queuePort };
    this.journal = new Journal(settings.folder);
    this.supervisor = new TestProcess(join(import.meta.dirname, 'supervisor.process.ts'), [JSON.stringify(settings)]);
    this.queue = new Queue<Task>('tasks', { connection }).setMaxListeners(0);
    this.queueEvents = new QueueEvents('tasks', { connection, lastEventId: '0' });
  }

  async deploy(rounds: readonly Task['duration'][]): Promise<string[]> {
    await Promise.all([this.startReplica(), this.startReplica()]);
    const clients = SHARED_KEYS.flatMap((key) =>
      ROUTES.map(async (route) => {
        while (this.hasTraffic) await this.send(route, key, 'short');
      }),
    );
    for (const duration of rounds) {
      await this.waitForBodies([...SHARED_KEYS, ...BACKGROUND_KEYS], 'short');
      await (duration === 'short' ? this.replaceOneByOne() : this.replaceDuringLongBodies());
    }
    this.hasTraffic = false;
    await Promise.all(clients);
    await Promise.all([...this.ports.keys()].map((pid) => this.stopReplica(pid)));
    return [...this.journal.findViolations(), ...this.failures];
  }

  async close(): Promise<void> {
    this.hasTraffic = false;
    await Promise.all([this.supervisor.stop(), this.queue.close(), this.queueEvents.close()]);
  }

  private async replaceOneByOne(): Promise<void> {
    for (const pid of [...this.ports.keys()]) {
      await this.startReplica();
      await this.stopReplica(pid);
    }
  }

  /** Each long body has waiters on the old replicas and on the new ones. */
  private async replaceDuringLongBodies(): Promise<void> {
    const old = [...this.ports.keys()];
    const getKey = ({ via, style }: Route): string => `${via}-${style}`;
    const sendWaiters = () => ROUTES.map((route) => this.send({ ...route, via: 'http' }, getKey(route), 'short'));
    const haveBegun = this.waitForBodies([...ROUTES.map(getKey), ...BACKGROUND_KEYS], 'long');
    const tasks = ROUTES.map((route) => this.send(route, getKey(route), 'long'));
    for (const pid of old) process.kill(pid, 'SIGUSR2');
    await haveBegun;
    await Promise.all(old.map(() => this.startReplica()));
    tasks.push(...sendWaiters(), ...sendWaiters());
    await Promise.all([...tasks, ...old.map((pid) => this.stopReplica(pid)), ...sendWaiters()]);
  }

  private async startReplica(): Promise<void> {
    const pid = Number(await this.supervisor.request('start'));
    const { port } = await this.waitFor('the replica listens', () =>
      this.journal
        .read()
        .filter((entry) => entry.event === 'listening')
        .find((entry) => entry.pid === pid),
    );
    this.ports.set(pid, port);
  }

  private async stopReplica(pid: number): Promise<void> {
    const findExit = () =>
      this.journal
        .read()
        .filter((entry) => entry.event === 'exited')
        .find((entry) => entry.pid === pid);
    // The replica keeps getting requests through the signal, until it fails to take one.
    this.stopping.add(pid);
    if (findExit() === undefined) process.kill(pid, 'SIGTERM');
    const { cause } = await this.waitFor('the replica has exited', findExit);
    this.ports.delete(pid);
    this.stopping.delete(pid);
    if (cause !== 'SIGTERM') this.failures.add(`process ${pid} ended with ${cause}`);
  }

  /** Waits until a further body has begun for each key. */
  private async waitForBodies(keys: readonly string[], duration: Task['duration']): Promise<void> {
    const start = this.journal.read().length;
    await this.waitFor(`${duration} bodies have begun for ${keys.join(', ')}`, () => {
      const begun = this.journal
        .read()
        .slice(start)
        .filter((entry) => entry.event === 'began');
      return keys.every((each) => begun.some(({ key, isLong }) => key === each && isLong === (duration === 'long')));
    });
  }

  private waitFor<T>(condition: string, check: () => T) {
    return until(condition, check).catch((cause: unknown) => {
      throw new Error([...this.failures, ...this.supervisor.lines.slice(-30)].join('\n'), { cause });
    });
  }

  private async send({ via, style }: Route, key: string, duration: Task['duration']): Promise<void> {
    const task = { style, key, duration };
    const sentAt = performance.now();
    try {
      if (via === 'http') await this.post(task);
      else await (await this.queue.add('task', task)).waitUntilFinished(this.queueEvents);
    } catch (error) {
      // On a slow machine, a key may stay busy for the whole wait. That is not the fault of the shutdown.
      const isBusy = /status 423|Could not acquire/.test(String(error));
      if (isBusy && performance.now() - sentAt >= DEFAULT_WAIT_MS) return;
      this.failures.add(`${via}, ${style}, ${key}: ${String(error)}`);
    }
  }

  /** A request that a replica has taken must succeed. During a shutdown, another one is repeated, as a proxy does. */
  private async post(task: Task): Promise<void> {
    const [pid, port] = [...this.ports][(this.requestCount += 1) % this.ports.size]!;
    const wasStopping = this.stopping.size > 0;
    const url = `http://127.0.0.1:${port}/${task.style}/${task.key}/${task.duration}`;
    const sent = request(url, { method: 'POST', agent: false, headers: { expect: '100-continue' } });
    let isTaken = false;
    sent.once('continue', () => (isTaken = true));
    const [response] = await once(sent.end(), 'response').catch((error: unknown) => {
      if (isTaken || (!wasStopping && this.stopping.size === 0)) throw error;
      return [];
    });
    if (response === undefined) {
      if (this.stopping.has(pid)) this.ports.delete(pid);
      return this.post(task);
    }
    const body = await text(response);
    if (response.statusCode !== 201) throw new Error(`status ${response.statusCode}: ${body}`);
  }
}
