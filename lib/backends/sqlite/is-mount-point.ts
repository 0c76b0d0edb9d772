import { readFileSync } from 'node:fs';

/**
 * Returns whether something is mounted at a path, which must have no symbolic links. The result is false if the list
 * of mounts cannot be read, as on other systems than Linux, or under `node --permission`.
 */
export function isMountPoint(path: string, readMounts = () => readFileSync('/proc/self/mountinfo', 'utf8')): boolean {
  // The fifth field of a line is the mount point, in which these characters are octal escapes (proc_pid_mountinfo(5)).
  const escaped = path.replaceAll(
    /[ \t\n\\]/g,
    (character) => `\\${character.charCodeAt(0).toString(8).padStart(3, '0')}`,
  );
  try {
    return readMounts()
      .split('\n')
      .some((line) => line.split(' ')[4] === escaped);
  } catch {
    return false;
  }
}
