import type { Gap } from '../diagnostics/survey/survey.interface.js';

/** The exit codes of the command line. Scripts and probes rely on them. */
export const ExitCode = {
  ok: 0,
  /** The command has worked, and found a problem or released nothing. */
  problem: 1,
  /** The command could not run because of its arguments, a missing driver or the configuration of the server. */
  usage: 2,
  unreachable: 3,
  /** `status` found no problem, but could not check everything, or `list` or `jobs` could not read everything. */
  incomplete: 4,
} as const;

export type ExitCode = (typeof ExitCode)[keyof typeof ExitCode];

/** Returns the exit code of `list` and `jobs`, so that a script does not take a failed listing for an empty one. */
export function getListingExitCode(gaps: readonly Gap[]): ExitCode {
  return gaps.some(({ kind }) => kind === 'unread-keys' || kind === 'unread-jobs') ? ExitCode.incomplete : ExitCode.ok;
}
