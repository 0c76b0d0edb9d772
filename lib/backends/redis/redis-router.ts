import { LockConfigError } from '../../errors/lock-config.error.js';
import { beforeSending, Connections } from './redis-connections.js';
import { classified } from './redis.errors.js';
import type { Arguments, Driver } from './drivers/redis-driver.interface.js';
import type { RedisPort, RedisPortListeners } from './redis-transport.interface.js';
import { loadScript, type Script } from './scripts/calls.lua.js';

/** When to subscribe again after that has failed. */
const RESUBSCRIBE_MS = 500;

/**
 * The servers of one backend, with one connection for commands and one for messages to each of them, so that neither
 * waits for the other.
 */
export class RedisServers implements RedisPort {
  readonly cluster: boolean;
  writesAtOnce = false;
  private readonly script: Script;
  private readonly commands: Connections;
  private readonly messages: Connections;
  /** Channels that are subscribed, and those that will be subscribed again. */
  private readonly subscribed = new Set<string>();
  private readonly failed = new Set<string>();
  private primaries: Promise<readonly string[]> | undefined;
  /** Which server has which bucket. */
  private readonly addresses = new Map<string, string>();

  constructor(
    private readonly driver: Driver,
    private readonly commandTimeoutMs: number,
    private readonly listeners: RedisPortListeners,
  ) {
    this.cluster = driver.cluster;
    this.script = loadScript(driver);
    this.commands = new Connections(driver, commandTimeoutMs, {
      message: () => undefined,
      ready: () => {
        this.writesAtOnce = driver.writesAtOnce;
        listeners.commandsReady();
      },
      ended: () => (this.writesAtOnce = false),
    });
    this.messages = new Connections(driver, commandTimeoutMs, {
      message: listeners.message,
      ready: () => undefined,
      ended: () => {
        const lost = [...this.subscribed];
        this.subscribed.clear();
        lost.forEach(listeners.unsubscribed);
      },
    });
  }

  run(keys: readonly string[], args: Arguments): Promise<unknown> {
    const { text, digest } = this.script;
    return this.ask(keys[0]!, 'evalsha', [digest, keys.length, ...keys, ...args]).catch((error: Error) => {
      if (!error.message.includes('NOSCRIPT')) throw error;
      return this.ask(keys[0]!, 'eval', [text, keys.length, ...keys, ...args]);
    });
  }

  async subscribe(channel: string): Promise<void> {
    try {
      // Finds the server by a command, because ioredis 5 never answers if another one has the channel.
      if (this.cluster) await this.ask(channel, 'pttl', [channel]);
      await this.ask(channel, this.cluster ? 'ssubscribe' : 'subscribe', [channel], this.messages);
      this.subscribed.add(channel);
    } catch (error) {
      if (!this.messages.isClosed && !(error instanceof LockConfigError)) this.subscribeLater(channel);
      throw error;
    }
  }

  reconnectMessages(): void {
    this.messages.replace();
  }

  async info(): Promise<string> {
    return (await this.ask('', 'info', [])) as string;
  }

  async *scan(match: string): AsyncIterable<string> {
    for (const address of await this.findPrimaries()) {
      let cursor = '0';
      do {
        const reply = await this.commands.ask(address, 'scan', [cursor, 'MATCH', match, 'COUNT', 1_000]);
        const [next, keys] = reply as [string, string[]];
        yield* keys;
        cursor = next;
      } while (cursor !== '0');
    }
  }

  close(): void {
    this.commands.close();
    this.messages.close();
  }

  /** Also if another request subscribes first, because all claims of the channel have to ask again. */
  private subscribeLater(channel: string): void {
    if (this.failed.has(channel)) return;
    this.failed.add(channel);
    setTimeout(() => {
      this.failed.delete(channel);
      this.listeners.unsubscribed(channel);
    }, RESUBSCRIBE_MS).unref();
  }

  /** Asks the server that has the key. If it is connected, the request is sent before this returns. */
  private ask(key: string, command: string, args: Arguments, connections = this.commands): Promise<unknown> {
    // All keys and channels with the same text in braces are on one server.
    const bucket = key.slice(0, key.indexOf('}'));
    const address = this.addresses.get(bucket);
    const answer =
      address === undefined
        ? this.anyPrimary(bucket).then((any) => connections.ask(any, command, args))
        : connections.ask(address, command, args);
    return answer.catch((error: Error) => {
      const [, kind, other] = /^(MOVED|ASK) \d+ (\S+)/.exec(error.message) ?? [];
      if (other === undefined) {
        // After any other error, another server may have the bucket.
        const isInPlace = /^(NOSCRIPT|TRYAGAIN)/.test(error.message);
        if (!isInPlace && this.addresses.delete(bucket)) this.primaries = undefined;
        throw error;
      }
      if (kind === 'MOVED') this.addresses.set(bucket, other);
      else connections.ask(other, 'asking', []).catch(() => undefined);
      return connections.ask(other, command, args);
    });
  }

  /** In a Cluster, any primary can be asked for a bucket. If another one has it, the answer names that one. */
  private async anyPrimary(bucket: string): Promise<string> {
    const addresses = await this.findPrimaries();
    const address = addresses[Math.floor(Math.random() * addresses.length)]!;
    this.addresses.set(bucket, address);
    return address;
  }

  private findPrimaries(): Promise<readonly string[]> {
    this.primaries ??= this.driver.primaries().catch((error: unknown) => {
      this.primaries = undefined;
      throw classified(error, this.cluster);
    });
    return beforeSending(this.primaries, this.commandTimeoutMs);
  }
}
