import { Server } from 'node:net';
import {
  type BeforeApplicationShutdown,
  Logger,
  type OnApplicationBootstrap,
  type OnApplicationShutdown,
} from '@nestjs/common';
import type { HttpAdapterHost, ModulesContainer } from '@nestjs/core';
import { INTERNALS } from '../core/api/internals.js';
import { getLockModules, getLockServices } from '../discovery/get-lock-modules.util.js';
import { quote } from '../errors/messages.js';
import { findCaches } from '../interop/cache-manager.adapter.js';
import { findEventBuses } from '../interop/cqrs.adapter.js';
import { wrapMethod } from '../interop/wrap-method.util.js';
import { type DrainOptions, HttpDrainer } from './http-drainer.js';

/**
 * After a shutdown signal, keep-alive connections stay open for another request. Most clients send one within this
 * time, and the response tells them to close the connection.
 */
const AFTER_SIGNAL: DrainOptions = { nextRequestMs: 1_250 };
/** A hot reload may not await `app.close()`, and the next application needs the port in the same turn. */
const WITHOUT_SIGNAL: DrainOptions = { freesIdlePort: true };

/**
 * At shutdown, waits for requests, leaders and locked methods, and closes the lock services after all other hooks. It
 * handles all lock services of the application concurrently, so that each one gets its full `drainMs`.
 */
export class LockDrainService implements OnApplicationBootstrap, BeforeApplicationShutdown, OnApplicationShutdown {
  private readonly logger = new Logger('LockModule');
  private httpDrainer: HttpDrainer | undefined;
  private readonly postponedHooks: (() => unknown)[] = [];

  constructor(
    private readonly modules: ModulesContainer,
    private readonly adapterHost: HttpAdapterHost,
  ) {}

  onApplicationBootstrap(): void {
    if (!this.isEnabled) return;
    const server: unknown = this.adapterHost.httpAdapter?.getHttpServer();
    if (server instanceof Server) this.httpDrainer = new HttpDrainer(server);
    // These providers would stop before the drain, whose requests and locked methods still need them.
    for (const provider of [...findEventBuses(this.modules), ...findCaches(this.modules)]) {
      wrapMethod(provider, 'onModuleDestroy', 'postpone', (hook) => () => {
        this.postponedHooks.push(() => hook.call(provider));
      });
    }
  }

  // Draining in `onModuleDestroy` would be too early, because the hooks of other modules may need locks. A later hook
  // would be too late, because with `forceCloseConnections`, Nest destroys the connections after this hook.
  async beforeApplicationShutdown(signal?: string): Promise<void> {
    if (!this.isEnabled) return;
    const abortController = new AbortController();
    const options = signal === undefined ? WITHOUT_SIGNAL : AFTER_SIGNAL;
    const httpDrained = this.httpDrainer?.drain(abortController.signal, options).catch((error: unknown) => {
      // An error in this hook would skip the remaining hooks, and cut off the running requests.
      this.logger.warn(`The shutdown continues without draining the HTTP server: ${String(error)}`);
    });
    await Promise.all(
      getLockServices(this.modules).map((service) => service[INTERNALS].drain(httpDrained, options.nextRequestMs)),
    );
    // Nest waits for the remaining requests when it closes the server.
    abortController.abort();
    const [first, ...others] = (await httpDrained) ?? [];
    if (first === undefined) return;
    const requests = others.length === 0 ? quote(first) : `${quote(first)} and ${others.length} more`;
    this.logger.warn(`drainMs is over, and the shutdown continues while these requests have no response: ${requests}.`);
  }

  // The consumers of queues stop in this hook too, and their jobs need locks until then.
  async onApplicationShutdown(): Promise<void> {
    await Promise.all(getLockServices(this.modules).map((service) => service.close()));
    const results = await Promise.allSettled(this.postponedHooks.splice(0).map(async (hook) => hook()));
    for (const result of results) if (result.status === 'rejected') this.logger.error(result.reason);
  }

  /** One LockModule can turn draining off, because all of them share the server. */
  private get isEnabled(): boolean {
    return getLockModules(this.modules).every(({ options }) => options.drainOnShutdown !== false);
  }
}
