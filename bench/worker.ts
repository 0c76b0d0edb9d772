import { join } from 'node:path';
import type { MeasurementOptions, Measurements } from './measurements.js';
import { Subprocess } from './subprocess.js';

export interface Request {
  readonly measurement: keyof Measurements;
  readonly options: MeasurementOptions;
}

/**
 * A process that measures. In one process, contenders would affect each other through the garbage collector, the
 * compiler and hooks of promises.
 */
export class Worker extends Subprocess<Request> {
  constructor() {
    super(join(import.meta.dirname, 'worker.process.ts'));
  }

  /** Returns the figures of one measurement. @throws an error with the name of the contender if it fails. */
  measure<Name extends keyof Measurements>(
    measurement: Name,
    options: Parameters<Measurements[Name]>[0],
  ): Promise<Awaited<ReturnType<Measurements[Name]>>> {
    return this.request(`${options.contender}, ${measurement} with ${options.count}`, { measurement, options });
  }
}
