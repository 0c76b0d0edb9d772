import { join } from 'node:path';
import { TestProcess } from '../processes/test-process.js';
import type { ProxyCommand } from './zookeeper-proxies.process.js';

/**
 * Proxies in a process of their own. The driver blocks the event loop while it waits for the server to close a session,
 * so a proxy in the same process could not forward the answer.
 */
export class ZooKeeperProxies extends TestProcess {
  constructor() {
    super(join(import.meta.dirname, 'zookeeper-proxies.process.ts'), []);
  }

  /** Starts a proxy for the port `target`. Resolves to the port of the proxy. */
  async open(target: number): Promise<number> {
    return (await this.request({ open: target } satisfies ProxyCommand)) as number;
  }

  async setMode(port: number, mode: 'blackHole' | 'forward' | 'resetConnections' | 'close'): Promise<void> {
    await this.request({ port, mode } satisfies ProxyCommand);
  }
}
