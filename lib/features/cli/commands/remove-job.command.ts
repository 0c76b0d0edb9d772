import type { LockBackend } from '../../../core/contract/lock-backend.interface.js';
import { wrapBackendError } from '../../../errors/lock-backend.error.js';
import { LockConfigError } from '../../../errors/lock-config.error.js';
import {
  JOB_PREFIX,
  MAX_JOB_NAME_BYTES,
  parseJobRecord,
  removeSchedule,
  RECORD_TTL_MS,
} from '../../jobs/records/job-record.js';
import type { Command } from '../command.interface.js';
import { ExitCode } from '../exit-code.js';
import type { RemoveJobOutput } from '../json-output.interface.js';

const MESSAGES = {
  removed: 'The job is marked as removed. If a replica still has it, it keeps running, and is listed again.',
  missing: 'There is no such job. Run jobs to see their keys. Nothing was changed.',
  running: 'A replica has just changed the job, so it has not been removed from the code. Nothing was changed.',
};

export const removeJobCommand: Command<RemoveJobOutput> = {
  name: 'remove-job',
  argument: { name: 'JOB', isRequired: true },
  summary: 'Mark a job that is no longer in the code as removed, so that it is not overdue',
  options: [],

  async run({ locks: { backend }, argument: job }) {
    const result = await removeJob(backend, job).catch((error: unknown) => {
      throw wrapBackendError(error, { key: undefined, backend: backend.name });
    });
    const removed = result === 'removed';
    return {
      exitCode: removed ? ExitCode.ok : ExitCode.problem,
      json: { removed },
      print: (output) => output.printLine(MESSAGES[result]),
    };
  },
};

async function removeJob({ records }: LockBackend, job: string): Promise<keyof typeof MESSAGES> {
  const name = JOB_PREFIX + job;
  const stored = Buffer.byteLength(job) > MAX_JOB_NAME_BYTES ? undefined : await records.read(name);
  if (stored === undefined) return 'missing';
  const record = parseJobRecord(stored.value);
  if (record === undefined) {
    throw new LockConfigError("The job's record has an unknown format. Use the version of the application.");
  }
  const value = JSON.stringify(removeSchedule(record));
  const result = await records.write(name, { value, ttlMs: RECORD_TTL_MS.normal }, stored.version);
  // A request that the backend has repeated conflicts with its own first attempt.
  return result.ok || result.current?.value === value ? 'removed' : 'running';
}
