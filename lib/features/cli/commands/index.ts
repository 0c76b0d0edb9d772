import type { Command } from '../command.interface.js';
import { checkCommand } from './check.command.js';
import { inspectCommand } from './inspect.command.js';
import { jobsCommand } from './jobs.command.js';
import { listCommand } from './list.command.js';
import { releaseCommand } from './release.command.js';
import { removeJobCommand } from './remove-job.command.js';
import { statusCommand } from './status.command.js';

/** All commands, in the order of the help. */
export const COMMANDS: readonly Command[] = [
  statusCommand,
  listCommand,
  inspectCommand,
  releaseCommand,
  jobsCommand,
  removeJobCommand,
  checkCommand,
];
