import { spawnSync } from 'node:child_process';
import { existsSync, writeFileSync } from 'node:fs';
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
  if (existsSync(stamp)) return folder;
  const location = [`--root-prefix=${CONDA_ROOT}`, `--prefix=${folder}`];
  const args = ['create', '--yes', '--quiet', ...location, '--override-channels', '--channel=conda-forge'];
  const options = { encoding: 'utf8', timeout: 540_000 } as const;
  const { status, stdout, stderr } = spawnSync(requireProgram('micromamba'), [...args, `${name}=${version}`], options);
  if (status !== 0) throw new Error(`micromamba cannot install ${name} ${version}:\n${stdout}${stderr}`);
  writeFileSync(stamp, '');
  return folder;
}
