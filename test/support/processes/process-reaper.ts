import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { requireProgram } from '../../../tools/requirements.mjs';

/**
 * Kills a process, and removes its folder if it has one, when the process that started them has ended for any reason.
 * The kernel then closes the pipe to the reaper. An 'exit' handler is not enough: SIGKILL skips it, and the `process`
 * that Jest gives to tests has none.
 */
export class ProcessReaper {
  private readonly shell: ChildProcess;

  /** @param pid The ID of a process, or the negative ID of a process group. */
  constructor(pid: number, folder = '') {
    const script = 'read -r _ || kill -9 -- "$1"; read -r _ || /bin/rm -rf "$2"';
    // The reaper has a session of its own, because Ctrl+C must not end it first.
    this.shell = spawn(requireProgram('bash'), ['-c', script, 'process-reaper', String(pid), folder], {
      stdio: ['pipe', 'ignore', 'ignore'],
      detached: true,
    });
    this.shell.stdin!.on('error', () => undefined);
    this.shell.unref();
    (this.shell.stdin as unknown as { unref(): void }).unref();
  }

  /** Call this when the process has ended, because another process may get its id soon. */
  forgetProcess(): void {
    this.shell.stdin!.write('\n');
  }

  /** Ends the reaper. Call this when the process has ended, and the folder is removed or has another owner. */
  async stop(): Promise<void> {
    if (this.shell.exitCode !== null || this.shell.signalCode !== null) return;
    this.shell.ref();
    this.shell.stdin!.write('\n');
    await once(this.shell, 'exit');
  }
}
