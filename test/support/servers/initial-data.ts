import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, renameSync, rmSync, statSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { SETUP_FOLDER } from '../../../tools/requirements.mjs';

/** Has the initial data of each server program. It goes with the installed packages. */
const CACHE_FOLDER = join(SETUP_FOLDER, 'initial-data');

/**
 * Calls `create` to create the data folder of a new server. That takes seconds, so later calls copy the folder that the
 * first one has created for the same program.
 */
export function createInitialData(folder: string, program: string, create: () => void): void {
  // Another version of the program may need other data, and another user cannot read the files.
  const kept = join(CACHE_FOLDER, `${basename(program)}-${statSync(program).mtimeMs}-${process.getuid?.()}`);
  if (existsSync(kept)) return copy(kept, folder);
  create();
  const own = `${kept}-${process.pid}`;
  mkdirSync(dirname(own), { recursive: true });
  copy(folder, own);
  try {
    renameSync(own, kept);
  } catch {
    // Another process was faster.
    rmSync(own, { recursive: true });
  }
}

/** Copies a folder with the owners of its files, which `cpSync` would not keep. */
function copy(from: string, to: string): void {
  execFileSync('/bin/cp', ['-Rp', from, to]);
}
