import { Logger } from '@nestjs/common';
import type { LockManager } from '../../../core/lock-manager.js';
import { MockSubstitute } from '../../../invocation/mock-substitute.js';
import type { JobDefinition } from '../engine/job-definition.interface.js';
import { Job } from '../engine/job.js';
import { jobOperations } from '../records/job-operations.js';

const logger = new Logger('LockModule');

/** Starts a job of JobScheduler or `@OnOneInstance`. Returns undefined if the lock service is a mock. */
export function startJob(locks: LockManager, definition: Omit<JobDefinition, 'logger'>): Job | undefined {
  if (locks instanceof MockSubstitute) return undefined;
  const job = new Job(locks, { ...definition, logger });
  jobOperations.add(definition.operation);
  job.start();
  return job;
}
