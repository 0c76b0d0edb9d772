import { Inject, Injectable, type OnApplicationBootstrap } from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';
import { LockConfigError } from '../errors/lock-config.error.js';
import { hasOutdatedJob } from '../scheduling/schedule.adapter.js';
import { lockedMethodsIn } from './lock.explorer.js';

/**
 * Fails the start if `@OnOneInstance` cannot read the ticks of a cron job. The versions of `@nestjs/schedule` with such jobs
 * need Nest 10, where this hook runs after the one that registers the jobs.
 */
@Injectable()
export class ScheduleVersionCheck implements OnApplicationBootstrap {
  constructor(@Inject(ModulesContainer) private readonly modules: ModulesContainer) {}

  onApplicationBootstrap(): void {
    for (const { locked, instance } of lockedMethodsIn(this.modules)) {
      if (!locked.needsTicks || instance === undefined) continue;
      if (!hasOutdatedJob(Reflect.get(instance, locked.name) as object, this.modules)) continue;
      throw new LockConfigError(
        `${locked.operation}: @OnOneInstance cannot read the cron jobs of @nestjs/schedule 3 or older. Update @nestjs/schedule ` +
          'to 4 or later.',
      );
    }
  }
}
