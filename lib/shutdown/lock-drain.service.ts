import { Server } from 'node:net';
import type { BeforeApplicationShutdown, OnApplicationBootstrap, OnApplicationShutdown } from '@nestjs/common';
import type { HttpAdapterHost, ModulesContainer } from '@nestjs/core';
import { INTERNALS } from '../core/api/internals.js';
import { getLockModules, getLockServices } from '../lock-modules.util.js';
import { HttpDrainer } from './http-drainer.js';

/**
 * How long keep-alive connections stay open for another request after a shutdown signal. Most clients send a request
 * within this time, and the response tells them to close the connection. A direct `app.close()`, as in tests, uses the
 * shorter default of HttpDrainer.
 */
const NEXT_REQUEST_TIMEOUT_MS = 1_250;
/** How long to wait for the error responses to the requests that were rejected after `drainMs`. */
const LAST_RESPONSES_TIMEOUT_MS = 400;

/**
 * At shutdown, waits for requests, leaders and locked methods, and closes the lock services after all other hooks. It
 * handles all lock services of the application concurrently, so that each one gets its full `drainMs`.
 */
export class LockDrainService implements OnApplicationBootstrap, BeforeApplicationShutdown, OnApplicationShutdown {
  private httpDrainer: HttpDrainer | undefined;

  constructor(
    private readonly modules: ModulesContainer,
    private readonly adapterHost: HttpAdapterHost,
  ) {}

  onApplicationBootstrap(): void {
    if (!this.isEnabled) return;
    const server: unknown = this.adapterHost.httpAdapter?.getHttpServer();
    if (server instanceof Server) this.httpDrainer = new HttpDrainer(server);
  }

  // Draining in `onModuleDestroy` would be too early, because the hooks of other modules may need locks. A later hook
  // would be too late, because with `forceCloseConnections`, Nest destroys the connections after this hook.
  async beforeApplicationShutdown(signal?: string): Promise<void> {
    if (!this.isEnabled) return;
    const abortController = new AbortController();
    const nextRequestMs = signal === undefined ? undefined : NEXT_REQUEST_TIMEOUT_MS;
    const httpDrained = this.httpDrainer?.drain(abortController.signal, nextRequestMs);
    await Promise.all(
      getLockServices(this.modules).map((service) => service[INTERNALS].drain(httpDrained, nextRequestMs)),
    );
    const abortTimer = setTimeout(() => abortController.abort(), LAST_RESPONSES_TIMEOUT_MS);
    await httpDrained;
    clearTimeout(abortTimer);
  }

  // The consumers of queues stop in this hook too, and their jobs need locks until then.
  async onApplicationShutdown(): Promise<void> {
    await Promise.all(getLockServices(this.modules).map((service) => service.close()));
  }

  /** One LockModule can turn draining off, because all of them share the server. */
  private get isEnabled(): boolean {
    return getLockModules(this.modules).every(({ options }) => options.drainOnShutdown !== false);
  }
}
