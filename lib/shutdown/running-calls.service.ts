import type { OnApplicationShutdown } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';
import { INTERNALS } from '../core/api/internals.js';
import { getLockServices } from '../discovery/get-lock-modules.util.js';

/**
 * Waits for the running calls of all lock services, before the `onApplicationShutdown` hooks of other modules close the
 * connections that these calls use. A message handler may have started such a call during the drain.
 */
export class RunningCallsService implements OnApplicationShutdown {
  constructor(private readonly modules: ModulesContainer) {}

  async onApplicationShutdown(): Promise<void> {
    await Promise.all(getLockServices(this.modules).map((service) => service[INTERNALS].prepareClose()));
  }
}
