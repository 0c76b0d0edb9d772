import { LockConfigError } from '../../errors/lock-config.error.js';
import { NotSentError } from '../../errors/not-sent.error.js';
import type { ResponseTimeouts } from '../../utils/response-timeouts.js';
import type { CommandArguments, RedisDriver } from './drivers/redis-driver.interface.js';
import { RedisConnectionPool } from './redis-connection-pool.js';
import { RedisConnector } from './redis-connector.js';
import type { OnSent, RedisTransport, RedisTransportListeners } from './redis-transport.interface.js';
import { classifyError, createNoPubSubError, findPermissionError, isUnsupportedCommand } from './redis.errors.js';
import { explainRefusedWait } from './replica-waiter.js';
import { loadScript, type Script } from './scripts/calls.lua.js';
import { PERMISSIONS_LUA } from './scripts/permissions.lua.js';

/** The delay before a failed subscription is retried. */
const RESUBSCRIBE_DELAY_MS = 500;
/**
 * How often in a row a server may close the connection in response to SUBSCRIBE before the backend concludes that the
 * server is a proxy without Pub/Sub.
 */
const MAX_DROPPED_SUBSCRIPTIONS = 3;

/**
 * Routes each command to the server that stores its key, and follows Cluster redirects. Keeps two connections to each
 * server, one for commands and one for subscriptions, so that replies and notifications do not delay each other.
 */
export class RedisRouter implements RedisTransport {
  readonly isCluster: boolean;
  private readonly script: Script;
  private readonly commandPool: RedisConnectionPool;
  private readonly subscriberPool: RedisConnectionPool;
  /** Opens the connections that find the primaries of a Cluster. */
  private readonly discoveryConnector: RedisConnector;
  /** Whether a command connection has closed since the last one was opened. */
  private hasLostCommandConnection = false;
  private hasSubscribed = false;
  private droppedSubscriptions = 0;
  private readonly subscribedChannels = new Set<string>();
  /** The channels whose subscription has failed, and for which a retry is scheduled. */
  private readonly channelsToResubscribe = new Set<string>();
  /** The cached addresses of all primaries. */
  private primaries: readonly string[] | undefined;
  private pendingDiscovery: Promise<readonly string[]> | undefined;
  /** The address of the server that is believed to store each bucket, by the part of the bucket's keys before `}`. */
  private readonly addressByBucket = new Map<string, string>();
  /** The server that has failed last. It is not picked for a bucket, because it may stay silent. */
  private failedAddress: string | undefined;

  constructor(
    private readonly driver: RedisDriver,
    timeouts: ResponseTimeouts,
    commandTimeoutMs: number,
    private readonly listeners: RedisTransportListeners,
  ) {
    this.isCluster = driver.isCluster;
    this.script = loadScript({ cluster: driver.isCluster });
    this.discoveryConnector = new RedisConnector(timeouts, commandTimeoutMs, driver.connectTimeoutMs);
    this.commandPool = new RedisConnectionPool(driver, timeouts, commandTimeoutMs, {
      onMessage: () => undefined,
      onReady: () => {
        // If a server has gone silent, its subscriber connection stays open, and delivers nothing.
        if (this.hasLostCommandConnection) this.forgetSubscriptions();
        this.hasLostCommandConnection = false;
        listeners.onCommandConnectionReady();
      },
      onClosed: () => (this.hasLostCommandConnection = true),
    });
    this.subscriberPool = new RedisConnectionPool(driver, timeouts, commandTimeoutMs, {
      onMessage: listeners.onMessage,
      onReady: () => undefined,
      onClosed: () => this.forgetSubscriptions(),
    });
  }

  runScript(keys: readonly string[], args: CommandArguments, onSent?: OnSent): Promise<unknown> {
    const { commandPool, script } = this;
    const send = (command: string, source: string): Promise<unknown> =>
      this.sendRouted(keys[0]!, command, [source, keys.length, ...keys, ...args], commandPool, onSent);
    return send('evalsha', script.digest).catch((error: Error) => {
      if (!error.message.includes('NOSCRIPT')) throw error;
      return send('eval', script.text);
    });
  }

  async verifyPermissions(keyPrefix: string): Promise<void> {
    const key = `${keyPrefix}check`;
    const args = [PERMISSIONS_LUA, 1, key, `${keyPrefix}notify:check`, this.isCluster ? 'cluster' : 'standalone'];
    const error = findPermissionError((await this.sendRouted(key, 'eval', args)) as [string, string][]);
    if (error !== undefined) throw error;
  }

  async verifyWait(keyPrefix: string): Promise<void> {
    // A WAIT for no standbys returns at once.
    await this.sendRouted(keyPrefix, 'wait', [0, 1]).catch(explainRefusedWait);
  }

  async subscribe(channel: string): Promise<void> {
    try {
      // Send an ordinary command first, to learn which node owns the channel. With ioredis 5, SSUBSCRIBE on the wrong
      // node never settles.
      if (this.isCluster) await this.sendRouted(channel, 'pttl', [channel]);
      await this.sendRouted(channel, this.isCluster ? 'ssubscribe' : 'subscribe', [channel], this.subscriberPool);
      this.hasSubscribed = true;
      this.subscribedChannels.add(channel);
    } catch (cause) {
      const error = await this.explainFailedSubscription(channel, cause as Error);
      if (!this.subscriberPool.isClosed && !(error instanceof LockConfigError)) this.scheduleResubscribe(channel);
      throw error;
    }
  }

  reconnectSubscriber(): void {
    this.subscriberPool.resetReadyConnections();
  }

  async info(primaries: 'any' | 'all'): Promise<string[]> {
    if (primaries === 'any') return [String(await this.sendRouted('', 'info', []))];
    const read = async (address: string): Promise<string> =>
      String(
        await this.commandPool
          .send(address, 'info', [])
          .catch((error: Error) => this.forgetServerAndThrow(address, error)),
      );
    return Promise.all((await this.findPrimaries()).map(read));
  }

  async *scan(match: string): AsyncIterable<string> {
    for (const address of await this.findPrimaries()) {
      let cursor = '0';
      do {
        const reply = await this.commandPool
          .send(address, 'scan', [cursor, 'MATCH', match, 'COUNT', 1_000])
          .catch((error: Error) => this.forgetServerAndThrow(address, error));
        const [nextCursor, keys] = reply as [string, string[]];
        yield* keys;
        cursor = nextCursor;
      } while (cursor !== '0');
    }
  }

  close(): void {
    this.commandPool.close();
    this.subscriberPool.close();
    this.discoveryConnector.close();
  }

  private forgetSubscriptions(): void {
    const channels = [...this.subscribedChannels];
    this.subscribedChannels.clear();
    channels.forEach(this.listeners.onUnsubscribed);
  }

  /**
   * Returns a LockConfigError if the server has no Pub/Sub, and otherwise the error itself. Some proxies do not reply
   * to SUBSCRIBE, but close the connection. That differs from an outage in that no subscription has ever succeeded, and
   * that the server responds to other commands.
   */
  private async explainFailedSubscription(channel: string, error: Error): Promise<Error> {
    if (isUnsupportedCommand(error)) return createNoPubSubError(error.cause);
    if (this.hasSubscribed || this.isCluster || error instanceof LockConfigError) return error;
    const wasDropped = !(error instanceof NotSentError) && /closed|ECONNRESET|EPIPE/.test(error.message);
    const isServerUp =
      wasDropped &&
      (await this.sendRouted(channel, 'pttl', [channel]).then(
        () => true,
        () => false,
      ));
    this.droppedSubscriptions = isServerUp ? this.droppedSubscriptions + 1 : 0;
    return this.droppedSubscriptions >= MAX_DROPPED_SUBSCRIPTIONS ? createNoPubSubError(error) : error;
  }

  /**
   * Schedules `onUnsubscribed` for the channel. The timer is not canceled even if another request subscribes in the
   * meantime, because the claims of the channel may have missed notifications and must query the server in any case.
   */
  private scheduleResubscribe(channel: string): void {
    if (this.channelsToResubscribe.has(channel)) return;
    this.channelsToResubscribe.add(channel);
    setTimeout(() => {
      this.channelsToResubscribe.delete(channel);
      this.listeners.onUnsubscribed(channel);
    }, RESUBSCRIBE_DELAY_MS).unref();
  }

  /**
   * Sends a command to the server that stores the key, and follows one redirect. If that server is known and connected,
   * the command is passed to the client library synchronously.
   */
  private sendRouted(
    key: string,
    command: string,
    args: CommandArguments,
    pool = this.commandPool,
    onSent?: OnSent,
  ): Promise<unknown> {
    // All keys and channels with the same hash tag are on the same server.
    const bucket = key.slice(0, key.indexOf('}'));
    const address = this.addressByBucket.get(bucket);
    const fail = (server: string, error: Error): never => {
      // `subscribe` has just reached this node. A discovery would need a further connection, which it may be refusing.
      if (this.isCluster && pool === this.subscriberPool) throw error;
      return this.forgetServerAndThrow(server, error);
    };
    const sendTo = (server: string): Promise<unknown> =>
      pool.send(server, command, args, onSent).catch((error: Error) => {
        const [, redirectType, target] = /^(MOVED|ASK) \d+ (\S+)/.exec(error.message) ?? [];
        if (target === undefined) return fail(server, error);
        if (redirectType === 'MOVED') this.moveBucket(bucket, target);
        else pool.send(target, 'asking', []).catch(() => undefined);
        return pool.send(target, command, args, onSent).catch((cause: Error) => fail(target, cause));
      });
    return address === undefined ? this.assignRandomPrimary(bucket).then(sendTo) : sendTo(address);
  }

  /** Forgets a server that has failed, for all its buckets, because another server may have taken its place. */
  private forgetServerAndThrow(address: string, error: Error): never {
    if (/^(NOSCRIPT|TRYAGAIN|MOVED|ASK)/.test(error.message)) throw error;
    // A server that forbids INFO still has its buckets, and a health check may ask again every few seconds.
    if (/NOPERM.*'info'/.test(error.message)) throw error;
    this.failedAddress = address;
    this.primaries = undefined;
    for (const [bucket, server] of this.addressByBucket) if (server === address) this.addressByBucket.delete(bucket);
    throw error;
  }

  /** A redirect to an unknown node starts a discovery, while a known node can still tell of the new ones. */
  private moveBucket(bucket: string, address: string): void {
    const isKnown = this.primaries?.includes(address) || [...this.addressByBucket.values()].includes(address);
    this.addressByBucket.set(bucket, address);
    if (!isKnown) this.discover().catch(() => undefined);
  }

  /** Picks a primary for a bucket whose server is unknown. In a Cluster, a wrong guess results in a redirect. */
  private async assignRandomPrimary(bucket: string): Promise<string> {
    const primaries = await this.findPrimaries();
    const others = primaries.filter((primary) => primary !== this.failedAddress);
    const addresses = others.length > 0 ? others : primaries;
    // Keep the address if a concurrent request has already chosen one. Otherwise a response from the right node would
    // not confirm the stored address, and `subscribe` could use a wrong node.
    const address = this.addressByBucket.get(bucket) ?? addresses[Math.floor(Math.random() * addresses.length)]!;
    this.addressByBucket.set(bucket, address);
    return address;
  }

  private async findPrimaries(): Promise<readonly string[]> {
    return this.primaries ?? this.discoveryConnector.waitBeforeSending(this.discover());
  }

  private discover(): Promise<readonly string[]> {
    this.pendingDiscovery ??= this.discoveryConnector
      .connect((attempt) => this.driver.findPrimaries(attempt))
      .then(
        (primaries) => (this.primaries = primaries),
        (error: unknown) => Promise.reject(classifyError(error, this.isCluster)),
      )
      .finally(() => (this.pendingDiscovery = undefined));
    return this.pendingDiscovery;
  }
}
