import type { LockService } from 'nestjs-locked';
import type { ProcessReporter } from '../../../lib/diagnostics/process-reporter.js';

/**
 * Lets the reporter of a lock service look now. It looks twice a second by a real timer, which fake timers do not
 * advance, and writes a report at every sixth look.
 */
export function triggerReporter(locks: LockService, times = 1): void {
  const { reporter } = locks as unknown as { readonly reporter: ProcessReporter };
  for (let done = 0; done < times; done += 1) reporter.poll();
}
