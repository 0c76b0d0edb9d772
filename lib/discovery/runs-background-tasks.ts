import type { ModulesContainer } from '@nestjs/core';
import { getLockModules } from './get-lock-modules.util.js';

/** Returns false if a LockModule of the application has turned off its jobs and leaders. */
export function runsBackgroundTasks(modules: ModulesContainer): boolean {
  return getLockModules(modules).every(({ options }) => options.backgroundTasks !== false);
}
