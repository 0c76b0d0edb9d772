import type {
  BackendClaim,
  ClaimRequest,
  LockBackend,
  QueueEntry,
  ReservationRequest,
  ReservationResponse,
} from '../../core/contract/lock-backend.interface.js';
import type { RecordStore } from '../../core/contract/record-store.interface.js';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { type Clock, type Random, systemClock, systemRandom } from '../../utils/clock.js';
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
import { isIoredis, resolveOptions, type RedisBackendOptions, type RedisConnection } from './redis.options.js';
import { sendReservationRequest } from './send-reservation-request.js';
import {
  getServerNotes,
  getServerWarnings,
  NO_INFO_CONSEQUENCE,
  NO_PERSISTENCE_WARNING,
  type ServerExpectations,
} from './server-warnings.js';
import { type StoredClaim, toQueueEntry } from './to-queue-entry.js';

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
 * asynchronously, so without `minReplicas`, a lock that was granted just before a failover can be lost. The holder
 * finds out at its next renewal. Fencing tokens keep increasing in both cases.
 */
export class RedisBackend implements LockBackend {
  readonly name = 'redis';
  readonly records: RecordStore;
  /** The prefix of all keys and channels. */
  private readonly prefix: string;
  /** Whether the backend creates its own client. Otherwise, the application has loaded the driver. */
  private readonly needsDriver: boolean;
  private readonly onWarning: (warning: string) => void;
  private readonly reportedWarnings = new Set<string>();
  private readonly foundNotes = new Set<string>();
  private readonly expectations: Omit<ServerExpectations, 'isCluster'>;
  private readonly createContext: () => RedisContext;
  private context: RedisContext;

  /**
   * Creates the backend. It connects when it is first used.
   *
   * @param dependencies Replacements for the clock, the random source and the transport, for tests and simulations.
   * @throws LockConfigError if an option is invalid.
   */
  constructor(
    options: RedisBackendOptions,
    dependencies: {
      readonly clock?: Clock;
      readonly random?: Random;
      readonly createTransport?: (listeners: RedisTransportListeners) => RedisTransport;
    } = {},
  ) {
    const { connection, prefix, commandTimeoutMs, minReplicas, acceptLossOnRestart, onWarning } =
      resolveOptions(options);
    const { clock = systemClock, random = systemRandom } = dependencies;
    this.onWarning = onWarning;
    this.prefix = prefix;
    this.expectations = { minReplicas, acceptLossOnRestart };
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

  get warnings(): readonly string[] {
    return [...this.reportedWarnings];
  }

  get notes(): readonly string[] {
    return [...this.foundNotes];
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

  /**
   * Checks the server settings and the permissions, and reports each new warning to `onWarning`. Returns the errors
   * that would also make locks fail.
   */
  private async checkServer(context: RedisContext, primaries: 'any' | 'all'): Promise<unknown[]> {
    const { channel, keyPrefix } = context.buckets[0]!;
    // Without a warning about a missing permission, the application would start normally and fail at its first lock. In
    // Redis 7, for example, a new ACL user has no access to channels.
    const { transport } = context;
    const errors: unknown[] = [];
    const failAs = (consequence: string) => (error: unknown) => {
      errors.push(error);
      return explainAs(consequence)(error);
    };
    const expectations = { ...this.expectations, isCluster: transport.isCluster };
    const judge = (info: string): string[] => {
      for (const note of getServerNotes(info, expectations)) this.foundNotes.add(note);
      return getServerWarnings(info, expectations);
    };
    const warnings = await Promise.all([
      transport.info(primaries).then((replies) => replies.flatMap(judge), explainAs(NO_INFO_CONSEQUENCE)),
      expectations.minReplicas === 0 ? [] : transport.verifyWait(keyPrefix).then(() => [], failAs('all locks fail')),
      transport.verifyPermissions(keyPrefix).then(() => [], failAs('locks fail, some only when processes compete')),
      channel.subscribe().then(() => [], failAs('every lock that may wait fails')),
    ]);
    // Closing the backend fails the checks, which says nothing about the server.
    if (context.isClosed) return errors;
    for (const warning of warnings.flat()) {
      if (this.reportedWarnings.has(warning)) continue;
      this.reportedWarnings.add(warning);
      // A server for development rarely has persistence.
      if (warning === NO_PERSISTENCE_WARNING && process.env['NODE_ENV'] !== 'production') continue;
      try {
        this.onWarning(warning);
      } catch (error) {
        process.emitWarning(error as Error);
      }
    }
    return errors;
  }
}

function findChannel({ buckets }: RedisContext, name: string): RedisChannel | undefined {
  return buckets.find(({ channel }) => channel.name === name)?.channel;
}

/** Returns a function that converts the error of a check into a warning, if the configuration has caused the error. */
function explainAs(consequence: string): (error: unknown) => string[] {
  return (error) => (error instanceof LockConfigError ? [`${consequence}. ${error.message}`] : []);
}

function createDriver(connection: RedisConnection): RedisDriver {
  if (!('client' in connection)) return createIoredisDriver(connection);
  const { client } = connection;
  return isIoredis(client) ? createIoredisDriver({ client }) : createNodeRedisDriver(client);
}

function escapeGlob(text: string): string {
  return text.replace(/[\\*?[\]]/g, '\\$&');
}
