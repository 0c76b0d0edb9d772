// Debian enables and starts the service of each server that it installs. The tests start their own servers.
import { spawnSync } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { basename, join } from 'node:path';

const COMMAND_TIMEOUT_MS = 120_000;
/** A package can depend on systemd or D-Bus, whose units belong to the system and not to a server. */
const SYSTEM_UNIT = /^(systemd-|getty@|dbus\b)|\.target$/;

/**
 * Runs `install`, and then stops and disables the services that it has enabled. It ignores a command that fails or is
 * missing, because a machine may have systemd, the init of System V, or neither.
 */
export async function installWithoutServices(install, etc = '/etc') {
  const [oldLinks, oldScripts] = [listUnitLinks(etc), listFolder(join(etc, 'init.d'))];
  // Ctrl-C also ends the installation. A later run would take its services for those of the machine.
  let isInterrupted = false;
  const interrupt = () => (isInterrupted = true);
  process.once('SIGINT', interrupt);
  await install();
  process.off('SIGINT', interrupt);
  for (const link of findNew(listUnitLinks(etc), oldLinks)) {
    run('systemctl', 'stop', basename(link));
    run('systemctl', 'disable', basename(link));
    // Debian creates the link even if systemd is not installed.
    run('rm', '-f', link);
  }
  for (const script of findNew(listFolder(join(etc, 'init.d')), oldScripts)) {
    run('service', basename(script), 'stop');
    run('update-rc.d', basename(script), 'disable');
  }
  if (isInterrupted) process.exit(130);
}

function findNew(paths, oldPaths) {
  const oldNames = new Set(oldPaths.map((path) => basename(path)));
  return paths.filter((path) => !oldNames.has(basename(path)) && !SYSTEM_UNIT.test(basename(path)));
}

/** Returns the links that enable units of systemd. */
function listUnitLinks(etc) {
  const folders = listFolder(join(etc, 'systemd/system')).filter((path) => path.endsWith('.wants'));
  return folders.flatMap(listFolder);
}

function listFolder(folder) {
  try {
    return readdirSync(folder).map((name) => join(folder, name));
  } catch {
    return [];
  }
}

function run(program, ...args) {
  spawnSync(program, args, { stdio: 'ignore', timeout: COMMAND_TIMEOUT_MS });
}
