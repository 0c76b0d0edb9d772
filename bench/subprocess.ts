import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';

type Reply = { readonly result: unknown } | { readonly error: string };

/** How long a process may take to reply. It is much longer than any measurement. */
const TIMEOUT_MS = 120_000;

/** A process that replies to one request at a time. Its file calls `serveRequests`. */
export class Subprocess<Request extends object> {
  private readonly child: ChildProcess;
  private readonly exit: Promise<unknown[]>;

  constructor(file: string) {
    this.child = fork(file);
    this.exit = once(this.child, 'exit');
  }

  /** Returns the result of a request. @throws an error that starts with `description` if the request fails. */
  async request<Result>(description: string, request: Request): Promise<Result> {
    this.child.send(request);
    const reply = await Promise.race([
      once(this.child, 'message').then(([message]) => message as Reply),
      this.exit.then(([code, signal]): Reply => ({ error: `its process ended with ${String(code ?? signal)}` })),
      sleep(TIMEOUT_MS, { error: 'it did not end in time' }, { ref: false }),
    ]);
    if ('error' in reply) throw new Error(`${description}: ${reply.error}`);
    return reply.result as Result;
  }

  async stop(): Promise<void> {
    if (this.child.connected) this.child.disconnect();
    await this.exit;
  }
}

/** Replies to the requests of the parent process, and ends this process with its parent. */
export function serveRequests<Request>(handle: (request: Request) => Promise<unknown>): void {
  const respond = async (request: Request): Promise<void> => {
    const reply: Reply = await handle(request).then(
      (result) => ({ result }),
      // Not the whole error, because that of a command has its arguments, and they may be a password.
      (error: Error) => ({ error: error.stack ?? error.message }),
    );
    process.send!(reply);
  };
  process.on('message', (request: Request) => void respond(request));
  // All locks and connections end with the process.
  process.on('disconnect', () => process.exit());
}
