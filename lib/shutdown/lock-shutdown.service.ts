import { Server } from 'node:net';
import {
  type BeforeApplicationShutdown,
  Inject,
  Injectable,
  type OnApplicationBootstrap,
  type OnApplicationShutdown,
} from '@nestjs/common';
import { HttpAdapterHost, ModulesContainer } from '@nestjs/core';
import { HttpLeave } from './http-drainer.js';
import { lockServicesOf } from '../discovery/lock-modules.util.js';
import { findProvided, providedBy } from '../discovery/lock.explorer.js';

/**
 * How long kept connections wait for their next request after a signal. Most clients send one in this time, and learn from
 * the answer that the replica leaves. `app.close()`, which tests call, does not wait for them.
 */
const NEXT_REQUEST_MS = 1_250;
/** How long the answers of callers that were rejected after `drainMs` may take. */
const LAST_ANSWERS_MS = 400;

/** The metadata of `@Processor` of `@nestjs/bullmq`. */
const BULLMQ_PROCESSOR = 'bullmq:processor_metadata';

/** The base class of such a processor. */
interface WorkerHost {
  readonly _worker?: { close(): Promise<void> };
}

/**
 * Lets everything that needs locks end: requests, jobs of BullMQ, leaders and locked methods. Drains all lock services of
 * an application at the same time, so that each has all of its `drainMs`.
 */
@Injectable()
export class LockDraining implements OnApplicationBootstrap, BeforeApplicationShutdown {
  private http: HttpLeave | undefined;

  constructor(
    @Inject(ModulesContainer) private readonly modules: ModulesContainer,
    @Inject(HttpAdapterHost) private readonly adapterHost: HttpAdapterHost,
  ) {}

  onApplicationBootstrap(): void {
    const server: unknown = this.adapterHost.httpAdapter?.getHttpServer();
    if (server instanceof Server) this.http = new HttpLeave(server);
  }

  // Not in onModuleDestroy, because the hooks of other modules may need locks. Not later, because Nest then destroys
  // connections if `forceCloseConnections` is set.
  async beforeApplicationShutdown(signal?: string): Promise<void> {
    const end = new AbortController();
    const nextRequestMs = signal === undefined ? undefined : NEXT_REQUEST_MS;
    const answered = this.http?.leave(end.signal, nextRequestMs);
    const others = Promise.all([answered, closeWorkers(this.modules)]);
    await Promise.all(lockServicesOf(this.modules).map((service) => service.drain(others, nextRequestMs)));
    const lastAnswers = setTimeout(() => end.abort(), LAST_ANSWERS_MS);
    await answered;
    clearTimeout(lastAnswers);
  }
}

/** Closes all lock services of an application at the same time. */
@Injectable()
export class LockClosing implements OnApplicationShutdown {
  constructor(@Inject(ModulesContainer) private readonly modules: ModulesContainer) {}

  async onApplicationShutdown(): Promise<void> {
    await Promise.all(lockServicesOf(this.modules).map((service) => service.close()));
  }
}

/** Lets the workers of `@nestjs/bullmq` take no more jobs. Its own hook does the same when the locks may be closed. */
async function closeWorkers(modules: ModulesContainer): Promise<void> {
  const explorers = findProvided(modules, 'registerWorkers', 'onApplicationShutdown');
  await Promise.all(explorers.map(({ instance }) => (instance as OnApplicationShutdown).onApplicationShutdown()));
  if (explorers.length > 0) return;
  // In the first releases of `@nestjs/bullmq` 10, the explorer has no such hook, and each processor closes its own worker.
  const processors = providedBy(modules).filter(
    ({ wrapper: { metatype } }) => typeof metatype === 'function' && Reflect.hasMetadata(BULLMQ_PROCESSOR, metatype),
  );
  // oxlint-disable-next-line no-underscore-dangle -- the name in WorkerHost
  await Promise.all(processors.map(({ wrapper }) => (wrapper.instance as WorkerHost | undefined)?._worker?.close()));
}
