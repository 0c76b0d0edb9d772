import { Server } from 'node:net';
import {
  type BeforeApplicationShutdown,
  Inject,
  Injectable,
  type OnApplicationBootstrap,
  type OnApplicationShutdown,
} from '@nestjs/common';
import { HttpAdapterHost, ModulesContainer } from '@nestjs/core';
import { getLockServices } from '../discovery/lock-modules.util.js';
import { findProvidersWithMethods, getInstanceWrappers } from '../discovery/providers.util.js';
import { HttpDrainer } from './http-drainer.js';

/**
 * How long keep-alive connections stay open for another request after a shutdown signal. Most clients send a request
 * within this time, and the response tells them to close the connection. A direct `app.close()`, as in tests, uses the
 * shorter default of HttpDrainer.
 */
const NEXT_REQUEST_TIMEOUT_MS = 1_250;
/** How long to wait for the error responses to the requests that were rejected after `drainMs`. */
const LAST_RESPONSES_TIMEOUT_MS = 400;

/** The metadata key of the `@Processor` decorator of `@nestjs/bullmq`. */
const BULLMQ_PROCESSOR_METADATA = 'bullmq:processor_metadata';

/** The base class of BullMQ processors, reduced to the member that this file uses. */
interface WorkerHost {
  readonly _worker?: { close(): Promise<void> };
}

/**
 * At shutdown, waits for all work that needs locks: requests, BullMQ jobs, leaders and locked methods. It drains all
 * lock services of the application concurrently, so that each one gets its full `drainMs`.
 */
@Injectable()
export class LockDrainService implements OnApplicationBootstrap, BeforeApplicationShutdown {
  private httpDrainer: HttpDrainer | undefined;

  constructor(
    @Inject(ModulesContainer) private readonly modules: ModulesContainer,
    @Inject(HttpAdapterHost) private readonly adapterHost: HttpAdapterHost,
  ) {}

  onApplicationBootstrap(): void {
    const server: unknown = this.adapterHost.httpAdapter?.getHttpServer();
    if (server instanceof Server) this.httpDrainer = new HttpDrainer(server);
  }

  // Draining in `onModuleDestroy` would be too early, because the hooks of other modules may need locks. A later hook
  // would be too late, because with `forceCloseConnections`, Nest destroys the connections after this hook.
  async beforeApplicationShutdown(signal?: string): Promise<void> {
    const abortController = new AbortController();
    const nextRequestMs = signal === undefined ? undefined : NEXT_REQUEST_TIMEOUT_MS;
    const httpDrained = this.httpDrainer?.drain(abortController.signal, nextRequestMs);
    const otherWork = Promise.all([httpDrained, closeBullMqWorkers(this.modules)]);
    await Promise.all(getLockServices(this.modules).map((service) => service.drain(otherWork, nextRequestMs)));
    const abortTimer = setTimeout(() => abortController.abort(), LAST_RESPONSES_TIMEOUT_MS);
    await httpDrained;
    clearTimeout(abortTimer);
  }
}

/**
 * Closes the workers of `@nestjs/bullmq`, so that they start no more jobs. That package closes its workers in
 * `onApplicationShutdown`, but by then the lock services may already be closed.
 */
async function closeBullMqWorkers(modules: ModulesContainer): Promise<void> {
  const explorers = findProvidersWithMethods(modules, 'registerWorkers', 'onApplicationShutdown');
  await Promise.all(explorers.map(({ instance }) => (instance as OnApplicationShutdown).onApplicationShutdown()));
  if (explorers.length > 0) return;
  // In early releases of `@nestjs/bullmq` 10, the explorer (the provider that registers the workers) has no
  // `onApplicationShutdown` hook, and each processor closes its own worker.
  const processors = getInstanceWrappers(modules).filter(
    ({ wrapper: { metatype } }) =>
      typeof metatype === 'function' && Reflect.hasMetadata(BULLMQ_PROCESSOR_METADATA, metatype),
  );
  // oxlint-disable-next-line no-underscore-dangle -- `@nestjs/bullmq` defines the name of this property
  await Promise.all(processors.map(({ wrapper }) => (wrapper.instance as WorkerHost | undefined)?._worker?.close()));
}
