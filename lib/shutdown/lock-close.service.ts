import { Inject, Injectable, type OnApplicationShutdown } from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';
import { getLockServices } from '../discovery/lock-modules.util.js';

/** Closes all lock services of an application concurrently, in the last phase of the shutdown. */
@Injectable()
export class LockCloseService implements OnApplicationShutdown {
  constructor(@Inject(ModulesContainer) private readonly modules: ModulesContainer) {}

  async onApplicationShutdown(): Promise<void> {
    await Promise.all(getLockServices(this.modules).map((service) => service.close()));
  }
}
