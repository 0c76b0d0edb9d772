import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { requireProgram, SETUP_FOLDER } from '../../tools/requirements.mjs';

const CONDA_ROOT = join(SETUP_FOLDER, 'conda');

/**
 * Installs a version of a conda-forge package unless it is installed. Returns its folder, with the programs in `bin`.
 * @throws if micromamba is missing or fails.
 */
export function installFromCondaForge(name: string, version: string): string {
  const folder = join(CONDA_ROOT, `${name}-${version}`);
  const stamp = join(folder, 'complete');
  const lockFile = `${folder}.lock`;
  mkdirSync(CONDA_ROOT, { recursive: true });
  // Several specs may need the package at once, and micromamba deletes a folder that another process is filling.
  const deadline = Date.now() + 1_200_000;
  while (!existsSync(stamp)) {
    if (Date.now() > deadline)
      throw new Error(`Another process has locked ${lockFile} for too long. Delete that file.`);
    if (!tryLock(lockFile)) {
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 250);
      continue;
    }
    try {
      if (!existsSync(stamp)) install(name, version, folder);
      writeFileSync(stamp, '');
    } finally {
      rmSync(lockFile, { force: true });
    }
  }
  return folder;
}

function install(name: string, version: string, folder: string): void {
  const location = [`--root-prefix=${CONDA_ROOT}`, `--prefix=${folder}`];
  const args = ['create', '--yes', '--quiet', ...location, '--override-channels', '--channel=conda-forge'];
  const options = { encoding: 'utf8', timeout: 540_000 } as const;
  const { status, stdout, stderr } = spawnSync(requireProgram('micromamba'), [...args, `${name}=${version}`], options);
  if (status !== 0) throw new Error(`micromamba cannot install ${name} ${version}:\n${stdout}${stderr}`);
}

/** Creates the file with the id of this process, unless it exists. Removes it if its process has ended. */
function tryLock(file: string): boolean {
  try {
    writeFileSync(file, String(process.pid), { flag: 'wx' });
    return true;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error;
  }
  try {
    process.kill(Number(readFileSync(file, 'utf8')), 0);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ESRCH') rmSync(file, { force: true });
  }
  return false;
}
