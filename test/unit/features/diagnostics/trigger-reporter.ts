import type { LockService } from 'nestjs-locked';
import { getReporter } from '../../../../lib/features/diagnostics/process-reporter.provider.js';

/**
 * Lets the reporter of a lock service look now. It looks twice a second by a real timer, which fake timers do not
 * advance, and writes a report at every sixth look.
 */
export function triggerReporter(service: LockService, times = 1): void {
  for (let done = 0; done < times; done += 1) getReporter(service).poll();
}
