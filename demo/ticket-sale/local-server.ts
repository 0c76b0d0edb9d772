import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { type StartedServer } from './shared-backend.js';

export interface ServerCommand {
  readonly address: string;
  readonly command: string;
  readonly args: readonly string[];
  /** User that runs the process. Default: the user of this process. */
  readonly user?: User | undefined;
  /** Signal on which the server shuts down in order, without waiting for its clients. Default: SIGINT. */
  readonly signal?: NodeJS.Signals;
  /** Rejects until the server answers. */
  ping(): Promise<unknown>;
}

export interface User {
  readonly uid: number;
  readonly gid: number;
}

/**
 * Starts a server on the loopback interface, in a temporary folder, until this process ends. `advice` says what to do
 * if it does not start.
 */
export async function startLocalServer(
  advice: string,
  prepare: (port: number, folder: string) => ServerCommand | Promise<ServerCommand>,
): Promise<StartedServer> {
  const folder = mkdtempSync(join(tmpdir(), 'ticket-sale-'));
  const removeFolder = (): void => rmSync(folder, { recursive: true, force: true, maxRetries: 20, retryDelay: 50 });
  try {
    const { address, command, args, user, signal = 'SIGINT', ping } = await prepare(await findFreePort(), folder);
    const server = spawn(command, args, { cwd: folder, stdio: 'ignore', ...user });
    const ended = once(server, 'exit').catch(() => undefined);
    const kill = (): void => void server.kill(signal);
    process.once('exit', kill);

    const stop = async (): Promise<void> => {
      kill();
      if (server.pid !== undefined) await ended;
      process.off('exit', kill);
      removeFolder();
    };
    const tooLate = performance.now() + 20_000;
    while (server.pid !== undefined && server.exitCode === null && performance.now() < tooLate) {
      const up = await ping().then(
        () => true,
        () => false,
      );
      if (up) return { address, stop };
      await sleep(50);
    }
    await stop();
    throw new Error(`${command} does not answer`);
  } catch (error) {
    removeFolder();
    throw new Error(`The server did not start. You can ${advice}.`, { cause: error });
  }
}

export async function findFreePort(): Promise<number> {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  server.close();
  return port;
}

/** Returns the user that runs a server, because some servers refuse to run as root. */
export function findServerUser(name: string): User | undefined {
  if (process.getuid?.() !== 0) return undefined;
  const [uid, gid] = ['-u', '-g'].map((option) => Number(execFileSync('id', [option, name], { stdio: 'pipe' })));
  return { uid: uid!, gid: gid! };
}
