/*
 * The private names of `@nestjs/throttler` that this package relies on.
 *
 * | Name                       | Used for                            |
 * | -------------------------- | ----------------------------------- |
 * | `THROTTLER:MODULE_OPTIONS` | reading the names of the throttlers |
 * | `THROTTLER:SKIP<name>`     | acting as `SkipThrottle`            |
 *
 * If a name changes, the requests of the dashboard count toward the limits of the application.
 */
import { SetMetadata } from '@nestjs/common';
import type { ModuleRef } from '@nestjs/core';

type Throttlers = readonly { readonly name?: string }[];

/** A static decorator cannot do this, because the application chooses the names of its throttlers. */
export function skipThrottlers(controller: object, moduleRef: ModuleRef): void {
  for (const { name = 'default' } of getThrottlers(moduleRef)) {
    SetMetadata(`THROTTLER:SKIP${name}`, true)(controller.constructor);
  }
}

/**
 * Returns the throttlers of the `ThrottlerModule`, or an empty array if the application does not import that module.
 */
function getThrottlers(moduleRef: ModuleRef): Throttlers {
  try {
    const options: Throttlers | { readonly throttlers: Throttlers } = moduleRef.get('THROTTLER:MODULE_OPTIONS', {
      strict: false,
    });
    return 'throttlers' in options ? options.throttlers : options;
  } catch {
    return [];
  }
}
