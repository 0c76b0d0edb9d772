import type { INestApplicationContext } from '@nestjs/common';
import { LockService } from 'nestjs-locked';

export function reportJobErrors(
  app: INestApplicationContext,
  capture: (error: unknown) => void,
) {
  app.get(LockService).subscribe((event) => {
    if (event.type === 'tick' && event.outcome === 'failed') capture(event.error);
  });
}
