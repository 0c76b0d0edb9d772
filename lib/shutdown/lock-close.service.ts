import type { OnApplicationShutdown } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';
import { INTERNALS } from '../core/api/internals.js';
import { getLockServices } from '../discovery/get-lock-modules.util.js';

/** Closes the lock services after all other hooks, because the consumers of queues need locks until they stop. */
export class LockCloseService implements OnApplicationShutdown {
  constructor(private readonly modules: ModulesContainer) {}

  async onApplicationShutdown(): Promise<void> {
    await Promise.all(getLockServices(this.modules).map((service) => service[INTERNALS].closeNow()));
  }
}
