import { fork } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { MeasurementOptions, Measurements } from './measurements.js';

export interface Request {
  readonly measurement: keyof Measurements;
  readonly options: MeasurementOptions;
}

export type Reply = { readonly figures: unknown } | { readonly error: string };

/** How much longer than requested a measurement may take. */
const GRACE_MS = 60_000;

/**
 * A process that measures. In one process, contenders would affect each other through the garbage collector, the
 * compiler and hooks of promises.
 */
export class Worker {
  private readonly child = fork(join(import.meta.dirname, 'worker.process.ts'));
  private readonly exit = once(this.child, 'exit');

  /** Returns the figures of one measurement. @throws an error with the name of the contender if it fails. */
  async measure<Name extends keyof Measurements>(
    measurement: Name,
    options: Parameters<Measurements[Name]>[0],
  ): Promise<Awaited<ReturnType<Measurements[Name]>>> {
    this.child.send({ measurement, options } satisfies Request);
    const reply = await Promise.race([
      once(this.child, 'message').then(([message]) => message as Reply),
      this.exit.then(([code, signal]): Reply => ({ error: `its process ended with ${String(code ?? signal)}` })),
      sleep(options.forMs + GRACE_MS, { error: 'it did not end in time' }, { ref: false }),
    ]);
    if ('error' in reply) throw new Error(`${options.contender}, ${measurement} with ${options.count}: ${reply.error}`);
    return reply.figures as Awaited<ReturnType<Measurements[Name]>>;
  }

  async stop(): Promise<void> {
    this.child.disconnect();
    await this.exit;
  }
}
