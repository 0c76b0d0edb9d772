import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { CACHE_FOLDER, getCondaFolder, requireProgram } from './requirements.mjs';

const CONDA_ROOT = join(CACHE_FOLDER, 'conda');

/**
 * Installs a version of a conda-forge package unless it is installed. Returns its folder, with the programs in `bin`.
 * @throws if micromamba is missing or fails.
 */
export function installFromCondaForge(name, version) {
  const folder = getCondaFolder(name, version);
  if (existsSync(folder)) return folder;
  // A link may be left from an environment that was deleted.
  rmSync(folder, { force: true });
  // An environment cannot be moved, so each installation gets a new folder, and `folder` becomes a link to it at the
  // end. Other processes therefore never see a part of an installation.
  mkdirSync(CONDA_ROOT, { recursive: true });
  const parent = mkdtempSync(join(CONDA_ROOT, `${name}-${version}-`));
  const environment = join(parent, 'environment');
  try {
    createCondaEnvironment(environment, name, version);
    symlinkSync(environment, folder);
  } catch (error) {
    rmSync(parent, { recursive: true, force: true });
    // Another process may have installed the package meanwhile.
    if (!existsSync(folder)) throw error;
  }
  return folder;
}

/** Installs a version of a conda-forge package into a new folder. Only the downloads are cached. */
export function createCondaEnvironment(folder, name, version) {
  const specification = `${name}=${version}`;
  const location = [`--root-prefix=${CONDA_ROOT}`, `--prefix=${folder}`];
  const args = ['create', '--yes', '--quiet', ...location, '--override-channels', '--channel=conda-forge'];
  const options = { encoding: 'utf8', timeout: 540_000 };
  const { status, stdout, stderr } = spawnSync(requireProgram('micromamba'), [...args, specification], options);
  if (status !== 0) throw new Error(`micromamba cannot install ${specification}:\n${stdout}${stderr}`);
}
