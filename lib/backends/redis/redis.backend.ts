import {
  type BackendClaim,
  type ClaimRequest,
  type LockBackend,
  type QueueEntry,
  type StoredReport,
} from '../../core/lock-backend.interface.js';
import { type Clock, type Random, systemClock, systemRandom } from '../../core/clock.js';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { RedisBucket } from './redis-bucket.js';
import { CLUSTER_BUCKETS, clusterBucketOf } from './cluster-buckets.js';
import type { Driver } from './drivers/redis-driver.interface.js';
import { RedisChannel } from './redis-channel.js';
import { RedisClaim } from './redis-claim.js';
import { ioredisDriver } from './drivers/ioredis.driver.js';
import { nodeRedisDriver } from './drivers/node-redis.driver.js';
import { isIoredis, readOptions, type RedisBackendOptions, type RedisConnection } from './redis.options.js';
import type { RedisPort, RedisPortListeners } from './redis-transport.interface.js';
import { serverWarnings } from './server-warnings.js';
import { RedisServers } from './redis-router.js';

/** 72 bits. */
const PROCESS_ID_CHARACTERS = 12;

/**
 * Stores locks on Redis or Valkey: a single server, a primary found by Sentinel, or a Cluster. A release notifies the
 * process of the next claim, which then has its lock without another request. A notification that gets lost costs time:
 * the next claim asks again about once in a lease, and after every reconnect.
 *
 * What it cannot promise: Redis replicates asynchronously, so a failover may forget a lock that was granted just
 * before. Its holder learns that from its next renewal. Fencing tokens rise all the same.
 */
export class RedisBackend implements LockBackend {
  readonly name = 'redis';
  private readonly connection: RedisPort;
  /** Begins the name of each key and channel. */
  private readonly prefix: string;
  private readonly buckets: readonly RedisBucket[];
  /** Names this process in its claims and in its channels. */
  private readonly process: string;
  private readonly warn: (warning: string) => void;
  private readonly warned = new Set<string>();

  /**
   * Connects when the first lock is acquired. `dependencies` are for tests and simulations.
   *
   * @throws LockConfigError if an option is wrong.
   */
  constructor(
    options: RedisBackendOptions,
    dependencies: {
      readonly clock?: Clock;
      readonly random?: Random;
      readonly connection?: (listeners: RedisPortListeners) => RedisPort;
    } = {},
  ) {
    const { connection, prefix, commandTimeoutMs, onWarning } = readOptions(options);
    this.warn = onWarning;
    this.process = (dependencies.random ?? systemRandom).id().slice(0, PROCESS_ID_CHARACTERS);
    const listeners: RedisPortListeners = {
      message: (name, message) => this.channelOf(name)?.heard(message),
      unsubscribed: (name) => void this.channelOf(name)?.subscribeAgain(),
      commandsReady: () => void this.checkServer(),
    };
    this.connection =
      dependencies.connection?.(listeners) ??
      new RedisServers(driverOf(connection, commandTimeoutMs), commandTimeoutMs, listeners);
    this.prefix = prefix;
    this.buckets = Array.from({ length: this.connection.cluster ? CLUSTER_BUCKETS : 1 }, (_, number) => {
      const name = `${this.prefix}:{${number}}:`;
      const channel = new RedisChannel(`${name}notify:${this.process}`, this.connection);
      return new RedisBucket(name, channel, this.connection, dependencies.clock ?? systemClock, commandTimeoutMs);
    });
  }

  get flushesReleases(): boolean {
    return this.connection.writesAtOnce;
  }

  get warnings(): readonly string[] {
    return [...this.warned];
  }

  claim(request: ClaimRequest): BackendClaim {
    return new RedisClaim(this.bucketOf(request.key), request, this.process);
  }

  async inspect(key: string): Promise<readonly QueueEntry[]> {
    const bucket = this.bucketOf(key);
    const report = await bucket.call('inspect', bucket.queueOf(key), '', (reply) => reply);
    const [holders, ...fields] = report as [number, ...(string | number)[]];
    const entries: QueueEntry[] = [];
    for (let index = 0; index < fields.length; index += 3) {
      const [claim, sequence, leaseLeftMs] = fields.slice(index, index + 3) as [string, string, number];
      const [, maxHolders, id, owner] = /^(\d+):\d+:[^:]*:(\S*) (.*)$/s.exec(claim) ?? [];
      entries.push({
        id: id ?? claim,
        maxHolders: Number(maxHolders) || Infinity,
        held: index / 3 < holders,
        sequence: BigInt(sequence),
        since: Math.floor(Number(sequence) / 1_000),
        leaseLeftMs,
        ...(owner && { owner }),
      });
    }
    return entries;
  }

  async *list({ prefix = '' }: { readonly prefix?: string } = {}): AsyncIterable<string> {
    const pattern = `${escapeGlob(this.prefix)}:{*}:queue:${escapeGlob(prefix)}*`;
    for await (const queue of this.connection.scan(pattern)) {
      yield queue.slice(queue.indexOf('}:queue:') + '}:queue:'.length);
    }
  }

  evict(key: string, id: string): Promise<boolean> {
    const bucket = this.bucketOf(key);
    return bucket.call('evict', bucket.queueOf(key), id, (reply) => reply === 1);
  }

  /** In a Cluster, all reports are in the first bucket. */
  async writeReport(id: string, report = ''): Promise<void> {
    const bucket = this.buckets[0]!;
    await bucket.call('publish', bucket.reports, `${id} ${report}`, () => undefined);
  }

  async readReports(): Promise<readonly StoredReport[]> {
    const bucket = this.buckets[0]!;
    const fields = await bucket.call('reports', bucket.reports, '', (reply) => reply as (string | number)[]);
    const reports: StoredReport[] = [];
    for (let index = 0; index < fields.length; index += 3) {
      const [key, ageMs, report] = fields.slice(index, index + 3) as [string, number, string];
      const prefix = key.slice(0, key.lastIndexOf(':{0}:'));
      reports.push({ report, ageMs, ...(prefix !== this.prefix && { namespace: `prefix ${prefix}` }) });
    }
    return reports;
  }

  async close(): Promise<void> {
    this.connection.close();
  }

  private bucketOf(key: string): RedisBucket {
    const { buckets } = this;
    return buckets[buckets.length === 1 ? 0 : clusterBucketOf(key)]!;
  }

  private channelOf(name: string): RedisChannel | undefined {
    return this.buckets.find(({ channel }) => channel.name === name)?.channel;
  }

  private async checkServer(): Promise<void> {
    // A new user of Redis 7 has no channels, so an application would start, and its first lock would fail.
    const refusals = this.buckets[0]!.channel.subscribe().then(
      () => [],
      (error: unknown) =>
        error instanceof LockConfigError ? [`every lock that may wait fails. ${error.message}`] : [],
    );
    const info = await this.connection.info().catch(() => '');
    for (const warning of [...serverWarnings(info, this.connection.cluster), ...(await refusals)]) {
      if (this.warned.has(warning)) continue;
      this.warned.add(warning);
      try {
        this.warn(warning);
      } catch (error) {
        process.emitWarning(error as Error);
      }
    }
  }
}

function driverOf(connection: RedisConnection, timeoutMs: number): Driver {
  if (!('client' in connection)) return ioredisDriver(connection, timeoutMs);
  const { client } = connection;
  return isIoredis(client) ? ioredisDriver({ client }, timeoutMs) : nodeRedisDriver(client, timeoutMs);
}

function escapeGlob(text: string): string {
  return text.replace(/[\\*?[\]]/g, '\\$&');
}
