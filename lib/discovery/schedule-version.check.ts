import { Inject, Injectable, type OnApplicationBootstrap } from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';
import { LockConfigError } from '../errors/lock-config.error.js';
import { usesScheduleV3OrOlder } from '../scheduling/schedule.adapter.js';
import { findDecoratorUsages } from './find-decorator-usages.js';

/**
 * Fails the startup if a cron job with `@OnOneInstance` comes from `@nestjs/schedule` 3 or older, because this library
 * cannot read a job's scheduled run times in those versions. The check needs the jobs to be registered. On Nest 10,
 * this class's `onApplicationBootstrap` runs after the hook that registers them. The hook order on Nest 11 does not
 * matter, because `@nestjs/schedule` 3 and older do not support Nest 11.
 */
@Injectable()
export class ScheduleVersionCheck implements OnApplicationBootstrap {
  constructor(@Inject(ModulesContainer) private readonly modules: ModulesContainer) {}

  onApplicationBootstrap(): void {
    for (const { declaration, instance } of findDecoratorUsages(this.modules)) {
      if (!declaration.needsScheduledTimes || instance === undefined) continue;
      if (!usesScheduleV3OrOlder(Reflect.get(instance, declaration.name) as object, this.modules)) continue;
      throw new LockConfigError(
        `${declaration.operation}: @OnOneInstance cannot read the cron jobs of @nestjs/schedule 3 or older. Update @nestjs/schedule ` +
          'to 4 or later.',
      );
    }
  }
}
