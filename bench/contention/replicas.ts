import { join } from 'node:path';
import { TcpProxy } from '../../test/support/proxies/tcp-proxy.js';
import { Subprocess } from '../subprocess.js';
import type { Callers } from './callers.js';
import type { DatabaseContender } from './setups.js';

/** How long the proxy delays everything that the server sends. */
export const DELAY_MS = 2;

export interface ReplicasOptions {
  readonly contender: DatabaseContender;
  readonly url: string;
  /** Number of replicas. */
  readonly count: number;
  readonly inBursts: boolean;
  readonly forMs: number;
}

export interface Request {
  readonly step: 'ping' | 'start' | 'measure' | 'stop';
  readonly options: ReplicasOptions;
}

/** Starts a proxy that delays what the server sends, and returns it with the URL that leads through it. */
export async function startProxy(serverUrl: string, delayMs: number) {
  const url = new URL(serverUrl);
  const proxy = await TcpProxy.start(Number(url.port));
  proxy.toClient.delay(delayMs);
  url.port = String(proxy.port);
  return { proxy, url: url.href };
}

/** The process with the replicas of one contender, and the proxy between them and their server. */
export class Replicas {
  private readonly process = new Subprocess<Request>(join(import.meta.dirname, 'replicas.process.ts'));

  private constructor(
    private readonly proxy: TcpProxy,
    private readonly options: ReplicasOptions,
  ) {}

  static async start(options: ReplicasOptions): Promise<Replicas> {
    const { proxy, url } = await startProxy(options.url, DELAY_MS);
    return new Replicas(proxy, { ...options, url });
  }

  /** Returns the figures of one round. The first round connects the replicas. @throws if two sections overlap. */
  async measure() {
    const { toServer } = this.proxy;
    const roundTripMs = await this.request<number>('ping');
    await this.request('start');
    const before = toServer.deliveredCount;
    const { sections, elapsedMs, holdMs } = await this.request<Awaited<ReturnType<Callers['measure']>>>('measure');
    const requests = (toServer.deliveredCount - before) / sections;
    await this.request('stop');
    const perSecond = (sections * 1_000) / elapsedMs;
    const limitPerSecond = 1_000 / (holdMs + roundTripMs);
    return { percentOfLimit: (100 * perSecond) / limitPerSecond, perSecond, requests, holdMs, roundTripMs };
  }

  async stop(): Promise<void> {
    await this.process.stop();
    this.proxy.close();
  }

  private request<Result>(step: Request['step']): Promise<Result> {
    const { options } = this;
    return this.process.request(`${options.contender}, ${step} with ${options.count} replicas`, { step, options });
  }
}
