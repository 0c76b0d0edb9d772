import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Redis } from 'ioredis';
import { requireProgram } from '../tools/requirements.mjs';

/** Returns each name with the installed version, which is that of the project or else that of the peers. */
export function readPackageVersions(names: readonly string[]): string[] {
  return names.map((name) => {
    const files = ['..', 'peers'].map((folder) =>
      join(import.meta.dirname, folder, 'node_modules', name, 'package.json'),
    );
    const { version } = JSON.parse(readFileSync(files.find(existsSync)!, 'utf8')) as { version: string };
    return `${name} ${version}`;
  });
}

export function readProgramVersion(program: Parameters<typeof requireProgram>[0]): string {
  const printed = execFileSync(requireProgram(program), ['--version'], { encoding: 'utf8' });
  return / (\d+(?:\.\d+)+)/.exec(printed)?.[1] ?? 'unknown';
}

/** Returns the version of the server. @throws if the server cannot be reached. */
export async function readRedisVersion(url: string): Promise<string> {
  const client = new Redis(url, { lazyConnect: true, retryStrategy: () => null });
  // `connect` rejects with the same error.
  client.on('error', () => undefined);
  await client.connect();
  const version = /(?:redis|valkey)_version:(\S+)/.exec(await client.info('server'))?.[1];
  client.disconnect();
  return version ?? 'unknown';
}

export function readCommit(): string {
  const git = (...args: string[]): string =>
    execFileSync('git', args, { cwd: import.meta.dirname, encoding: 'utf8' }).trim();
  const changed = git('status', '--porcelain', '--', '../lib') === '' ? '' : ' with changes in lib';
  return `${git('rev-parse', '--short=12', 'HEAD')}${changed}`;
}
