import { LockConfigError } from '../../errors/lock-config.error.js';
import type { CommandArguments } from './drivers/redis-driver.interface.js';
import type { ConfirmWrite } from './redis-transport.interface.js';

/** How much sooner than its connection a WAIT times out. Redis checks such timeouts every 100 ms. */
const TIMEOUT_MARGIN_MS = 250;

/**
 * Sends the WAIT commands of one connection. A WAIT covers only the earlier writes of its own connection, and delays
 * all later commands there. So at most one is in flight, and all commands that were sent before it share it.
 */
export class ReplicaWaiter {
  private sentCount = 0;
  /** The latest WAIT, with the number of commands that were sent before it. */
  private latest: { readonly coveredCount: number; readonly confirmed: Promise<void> } | undefined;
  private isWaiting = false;

  constructor(
    private readonly send: (command: string, args: CommandArguments) => Promise<unknown>,
    private readonly commandTimeoutMs: number,
  ) {}

  /** Call it when a command has been sent. Call the result after the reply to that command. */
  track(): ConfirmWrite {
    const number = (this.sentCount += 1);
    return (minReplicas) => this.confirm(number, minReplicas);
  }

  private async confirm(number: number, minReplicas: number): Promise<void> {
    for (;;) {
      const { latest } = this;
      if (latest !== undefined && number <= latest.coveredCount) return latest.confirmed;
      if (this.isWaiting) await latest?.confirmed.catch(() => undefined);
      else this.latest = { coveredCount: this.sentCount, confirmed: this.wait(minReplicas) };
    }
  }

  private async wait(minReplicas: number): Promise<void> {
    const { commandTimeoutMs } = this;
    const timeoutMs = Math.ceil(Math.max(commandTimeoutMs / 2, commandTimeoutMs - TIMEOUT_MARGIN_MS));
    this.isWaiting = true;
    const count = await this.send('wait', [minReplicas, timeoutMs])
      .finally(() => (this.isWaiting = false))
      .catch(explainRefusedWait);
    if (typeof count === 'number' && count >= minReplicas) return;
    throw new Error(
      `only ${String(count)} of the ${minReplicas} standbys that minReplicas requires confirmed the write within ` +
        `${timeoutMs} ms. Check the standbys. If they lag by more than that, increase commandTimeoutMs`,
    );
  }
}

/** Rethrows the error of a WAIT. If the server refuses the command, the new error names the option that needs it. */
export function explainRefusedWait(error: unknown): never {
  if (!(error instanceof LockConfigError && error.cause instanceof Error && /\bwait\b/i.test(error.cause.message)))
    throw error;
  throw new LockConfigError(
    'redis: the server refuses WAIT, which the option minReplicas needs. Allow it with +wait, and connect without a ' +
      `proxy that lacks it (${error.cause.message})`,
    undefined,
    { cause: error.cause },
  );
}
