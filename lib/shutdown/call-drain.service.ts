// This is the real timer, so that a test with fake timers can close its application.
import { setImmediate } from 'node:timers/promises';
import type { OnModuleDestroy } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';
import { INTERNALS } from '../core/api/internals.js';
import { getLockServices } from '../discovery/get-lock-modules.util.js';

/**
 * Waits for the running calls of all lock services, before any shutdown hook of the application. No later hook waits
 * for a call, because the application would keep working with closed clients meanwhile (docs/adr/0005).
 */
export class CallDrainService implements OnModuleDestroy {
  constructor(private readonly modules: ModulesContainer) {}

  async onModuleDestroy(): Promise<void> {
    const services = getLockServices(this.modules).map((service) => service[INTERNALS]);
    const haveCallsFinished = await Promise.all(services.map((service) => service.drain()));
    // Let the asynchronous listeners of these calls begin. An idle application continues in the same turn, because a
    // hot reload that does not await the close needs the port at once.
    if (haveCallsFinished.includes(true)) await setImmediate();
    // Wait for the calls that have begun meanwhile, but only once, because a busy application always has further ones.
    await Promise.all(services.map((service) => service.drain()));
    await Promise.all(services.map((service) => service.prepareClose()));
  }
}
