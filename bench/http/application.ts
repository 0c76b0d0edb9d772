import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { estimate } from '../rounds.js';
import { Subprocess } from '../subprocess.js';
import { HttpConnection } from './http-connection.js';
import type { HttpContender } from './setups.js';

export type Platform = 'Fastify' | 'Express';

export interface ApplicationOptions {
  readonly contender: HttpContender;
  readonly platform: Platform;
  /** The server that keeps the locks. */
  readonly url: string;
}

export type Request = { readonly type: 'listen'; readonly options: ApplicationOptions } | { readonly type: 'usage' };

/** What the process of an application has used since its start. */
export interface Usage {
  readonly cpuMicros: number;
  /** Size of the objects that the garbage collector has moved to the old generation. */
  readonly promotedBytes: number;
}

export const CONNECTIONS = 64;

/** All applications share this counter, so that each request has a key of its own. */
let lastOrderId = 0;

/** A Nest application in a process of its own, and the connections that send requests to it. */
export class Application {
  private constructor(
    private readonly contender: HttpContender,
    private readonly subprocess: Subprocess<Request>,
    private readonly connections: readonly HttpConnection[],
  ) {}

  static async start(options: ApplicationOptions): Promise<Application> {
    const subprocess = new Subprocess<Request>(join(import.meta.dirname, 'application.process.ts'));
    const port = await subprocess.request<number>(options.contender, { type: 'listen', options });
    const connections = Array.from({ length: CONNECTIONS }, () => new HttpConnection(port));
    return new Application(options.contender, subprocess, connections);
  }

  /** Sends requests on all connections, as fast as the application responds. Returns the requests per second. */
  async measureRate(requests: number): Promise<number> {
    let unsent = requests;
    const startedAt = performance.now();
    const senders = this.connections.map(async (connection) => {
      while (unsent > 0) {
        unsent -= 1;
        await this.postOrder(connection);
      }
    });
    await Promise.all(senders);
    return (requests * 1_000) / (performance.now() - startedAt);
  }

  /** Sends requests on one connection. Returns their median latency in µs. */
  async measureLatency(requests: number): Promise<number> {
    const latencies: number[] = [];
    while (latencies.length < requests) {
      // After the pause, the request finds an idle process.
      await sleep(1);
      const sentAt = performance.now();
      await this.postOrder(this.connections[0]!);
      latencies.push((performance.now() - sentAt) * 1_000);
    }
    return estimate(latencies).value;
  }

  readUsage(): Promise<Usage> {
    return this.subprocess.request(this.contender, { type: 'usage' });
  }

  async stop(): Promise<void> {
    for (const connection of this.connections) connection.close();
    await this.subprocess.stop();
  }

  private postOrder(connection: HttpConnection): Promise<void> {
    lastOrderId += 1;
    return connection.post(`/orders/${lastOrderId}`).catch((error: Error) => {
      throw new Error(`${this.contender}: ${error.message}`);
    });
  }
}
