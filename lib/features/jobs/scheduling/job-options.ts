import { isDate } from 'node:util/types';
import { normalizeKeys } from '../../../core/api/keys.js';
import { LockConfigError } from '../../../errors/lock-config.error.js';
import { quote } from '../../../errors/messages.js';
import {
  BOOLEAN_RULE,
  createInvalidOptionError,
  isIntegerInRange,
  isName,
  isNumberInRange,
  MODULE_NAME_RULE,
  type OptionRule,
  type OptionRules,
  requireOption,
} from '../../../utils/validate-options.js';
import { MAX_CATCH_UP_MS, MAX_JOB_NAME_BYTES } from '../records/job-record.js';
import type { JobOptions, OnOneInstanceOptions, ScheduledJobOptions } from './job-options.interface.js';

const CATCH_UP_RULE: OptionRule = [
  `from 0 to ${MAX_CATCH_UP_MS} milliseconds (7 days)`,
  (value) => isNumberInRange(value, 0, MAX_CATCH_UP_MS),
];

export const WITHOUT_OVERLAPPING_RULES: OptionRules<JobOptions> = {
  key: ['a string or a function', (value) => typeof value === 'string' || typeof value === 'function'],
  service: MODULE_NAME_RULE,
};

export const ON_ONE_INSTANCE_RULES: OptionRules<OnOneInstanceOptions> = {
  ...WITHOUT_OVERLAPPING_RULES,
  catchUpMs: CATCH_UP_RULE,
};

export const SCHEDULED_JOB_RULES: OptionRules<ScheduledJobOptions> = {
  cron: requireOption([
    'a cron expression or a valid Date',
    (value) => typeof value === 'string' || (isDate(value) && !Number.isNaN(value.getTime())),
  ]),
  timeZone: ['the name of a time zone', isName],
  utcOffset: ['a whole number of minutes', (value) => isIntegerInRange(value, -1_440, 1_440)],
  catchUpMs: CATCH_UP_RULE,
  withoutOverlapping: BOOLEAN_RULE,
  service: MODULE_NAME_RULE,
};

/**
 * Checks the key of a job, which becomes a part of lock keys and record names.
 *
 * @throws LockConfigError if the key is not a valid key, or is too long.
 */
export function validateJobKey(key: string): void {
  if (typeof key !== 'string') throw createInvalidOptionError('the key of a job', key, 'a string');
  normalizeKeys(key);
  if (Buffer.byteLength(key) <= MAX_JOB_NAME_BYTES) return;
  throw new LockConfigError(
    `the key ${quote(key)} is longer than ${MAX_JOB_NAME_BYTES} bytes. Use a hash of its long part.`,
    key,
  );
}
