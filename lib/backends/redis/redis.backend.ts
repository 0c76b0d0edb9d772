import type {
  BackendClaim,
  ClaimRequest,
  LockBackend,
  QueueEntry,
  ReservationRequest,
  ReservationResponse,
} from '../../core/contract/lock-backend.interface.js';
import type { RecordStore } from '../../core/contract/record-store.interface.js';
import { type ClockDependencies, systemClock, systemRandom } from '../../utils/clock.js';
import { INSPECT } from '../../utils/hide-from-loggers.js';
import { ResponseTimeouts } from '../../utils/response-timeouts.js';
import { CLUSTER_BUCKET_COUNT, getClusterBucketIndex } from './cluster-buckets.js';
import { createIoredisDriver, loadIoredis } from './drivers/ioredis.driver.js';
import { createNodeRedisDriver } from './drivers/node-redis.driver.js';
import type { RedisDriver } from './drivers/redis-driver.interface.js';
import { RedisBucket } from './redis-bucket.js';
import { RedisChannel } from './redis-channel.js';
import { RedisClaim } from './redis-claim.js';
import { RedisRecords } from './redis-records.js';
import { RedisRouter } from './redis-router.js';
import type { RedisTransport, RedisTransportListeners } from './redis-transport.interface.js';
import { isIoredis, resolveOptions, type RedisBackendOptions, type RedisConnectionOptions } from './redis.options.js';
import { sendReservationRequest } from './send-reservation-request.js';
import { ServerChecker } from './server-checker.js';
import { type StoredClaim, toQueueEntry } from './to-queue-entry.js';

interface RedisDependencies extends ClockDependencies {
  readonly createTransport?: (listeners: RedisTransportListeners) => RedisTransport;
}

/** The length of the random process id. 12 characters contain 72 random bits. */
const PROCESS_ID_LENGTH = 12;

/** The parts of a RedisBackend that last until it is closed. `reopen` replaces them. */
interface RedisContext {
  readonly transport: RedisTransport;
  readonly buckets: readonly RedisBucket[];
  /** Identifies this process in encoded claims and in channel names. */
  readonly processId: string;
  isClosed: boolean;
}

/**
 * Stores locks on Redis or Valkey: a standalone server, a primary managed by Sentinel, or a Cluster. When a lock is
 * released, the server notifies the next waiter. That waiter then holds the lock without sending another request. A
 * lost notification only causes a delay, because waiters also poll about once per lease duration and after every
 * reconnect.
 *
 * Limitations: a server without an append-only file forgets its locks when it crashes. Redis also replicates
 * asynchronously, so a failover loses the locks that have not reached the new primary (see `minReplicas`). The holder
 * finds out at its next renewal. Fencing tokens keep increasing in both cases.
 */
export class RedisBackend implements LockBackend {
  readonly name = 'redis';
  readonly acceptsLateRenewals = true;
  readonly records: RecordStore;
  /** The prefix of all keys and channels. */
  private readonly prefix: string;
  /** Whether the backend creates its own client. Otherwise, the application has loaded the driver. */
  private readonly needsDriver: boolean;
  private readonly checker: ServerChecker;
  private readonly createContext: () => RedisContext;
  private context: RedisContext;

  /**
   * Creates the backend. It connects when it is first used.
   *
   * @throws LockConfigError if an option is invalid.
   */
  constructor(options: RedisBackendOptions);
  /** @internal The simulation replaces the clock, the random numbers and the transport. */
  constructor(options: RedisBackendOptions, dependencies: RedisDependencies);
  constructor(options: RedisBackendOptions, dependencies: RedisDependencies = {}) {
    const { connection, prefix, commandTimeoutMs, minReplicas, acceptLossOnRestart, onWarning } =
      resolveOptions(options);
    const { clock = systemClock, random = systemRandom } = dependencies;
    this.prefix = prefix;
    this.checker = new ServerChecker({ minReplicas, acceptLossOnRestart }, onWarning, clock);
    this.needsDriver = !('client' in connection);
    this.createContext = () => {
      const processId = random.id().slice(0, PROCESS_ID_LENGTH);
      const listeners: RedisTransportListeners = {
        onMessage: (name, message) => findChannel(context, name)?.onMessage(message),
        onUnsubscribed: (name) => void findChannel(context, name)?.resubscribe(),
        onCommandConnectionReady: () => void this.checkServer(context, 'any'),
      };
      const transport =
        dependencies.createTransport?.(listeners) ??
        new RedisRouter(createDriver(connection), new ResponseTimeouts(clock), commandTimeoutMs, listeners);
      const buckets = Array.from({ length: transport.isCluster ? CLUSTER_BUCKET_COUNT : 1 }, (_, index) => {
        const keyPrefix = `${prefix}:{${index}}:`;
        const channel = new RedisChannel(`${keyPrefix}notify:${processId}`, transport);
        return new RedisBucket(keyPrefix, channel, transport, clock, commandTimeoutMs, minReplicas);
      });
      const context: RedisContext = { transport, buckets, processId, isClosed: false };
      return context;
    };
    this.context = this.createContext();
    this.records = new RedisRecords(() => this.context.buckets[0]!, random);
  }

  /** A Cluster has its keys in different hash slots. Before the subscription, a try could overtake the first key. */
  get acceptsChains(): boolean {
    const { buckets, transport } = this.context;
    return !transport.isCluster && buckets.every(({ channel }) => channel.isSubscribed);
  }

  get warnings(): readonly string[] {
    return this.checker.warnings;
  }

  get notes(): readonly string[] {
    return this.checker.notes;
  }

  /** @internal Returns what a logger prints. */
  toJSON(): object {
    return { backend: this.name };
  }

  /** @internal */
  [INSPECT](): object {
    return this.toJSON();
  }

  claim(request: ClaimRequest): BackendClaim {
    return new RedisClaim(this.getBucket(request.key), request, this.context.processId);
  }

  updateReservation(request: ReservationRequest): Promise<ReservationResponse> {
    return sendReservationRequest(this.getBucket(request.key), request);
  }

  async inspect(key: string): Promise<readonly QueueEntry[]> {
    const bucket = this.getBucket(key);
    const reply = await bucket.call('inspect', bucket.getQueueKey(key), '', (reply) => reply);
    const [holderCount, ...fields] = reply as [number, ...(string | number)[]];
    const entries: QueueEntry[] = [];
    for (let index = 0; index < fields.length; index += 3) {
      entries.push(toQueueEntry(fields.slice(index, index + 3) as StoredClaim, index / 3 < holderCount));
    }
    return entries;
  }

  async *list({ prefix = '' }: { readonly prefix?: string } = {}): AsyncIterable<string> {
    const pattern = `${escapeGlob(this.prefix)}:{*}:queue:${escapeGlob(prefix)}*`;
    for await (const queueKey of this.context.transport.scan(pattern)) {
      // The pattern also matches a record whose name contains `}:queue:`.
      const key = /^\d+\}:queue:(.*)$/s.exec(queueKey.slice(`${this.prefix}:{`.length))?.[1];
      if (key !== undefined) yield key;
    }
  }

  evict(key: string, id: string): Promise<boolean> {
    const bucket = this.getBucket(key);
    return bucket.call('evict', bucket.getQueueKey(key), id, (reply) => reply === 1);
  }

  async loadDriver(): Promise<void> {
    if (this.needsDriver) await loadIoredis();
  }

  /** Checks the server now, which updates `warnings`. Rejects if it does not respond, or forbids what locks need. */
  async verify(): Promise<void> {
    const errors = await this.checkServer(this.context, 'all');
    if (errors.length > 0) throw errors[0];
  }

  async close(): Promise<void> {
    this.context.isClosed = true;
    this.context.transport.close();
  }

  reopen(): void {
    if (this.context.isClosed) this.context = this.createContext();
  }

  private getBucket(key: string): RedisBucket {
    const { buckets } = this.context;
    return buckets[buckets.length === 1 ? 0 : getClusterBucketIndex(key)]!;
  }

  private checkServer(context: RedisContext, primaries: 'any' | 'all'): Promise<unknown[]> {
    return this.checker.check(context, context.buckets[0]!, primaries);
  }
}

function findChannel({ buckets }: RedisContext, name: string): RedisChannel | undefined {
  return buckets.find(({ channel }) => channel.name === name)?.channel;
}

function createDriver(connection: RedisConnectionOptions): RedisDriver {
  if (!('client' in connection)) return createIoredisDriver(connection);
  const { client } = connection;
  return isIoredis(client) ? createIoredisDriver({ client }) : createNodeRedisDriver(client);
}

function escapeGlob(text: string): string {
  return text.replace(/[\\*?[\]]/g, '\\$&');
}
