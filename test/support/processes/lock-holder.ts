import { join } from 'node:path';
import { until } from '../time/until.js';
import type { LockObservation, HolderMessage, LockHolderOptions } from './lock-holder.process.js';
import { TestProcess } from './test-process.js';

/** Another process with its own lock manager. */
export class LockHolder extends TestProcess {
  private readonly messages: HolderMessage[] = [];

  private constructor(options: LockHolderOptions) {
    super(join(import.meta.dirname, 'lock-holder.process.ts'), [JSON.stringify(options)]);
    this.onMessage((message) => this.messages.push(message as HolderMessage));
  }

  static async start(options: LockHolderOptions): Promise<LockHolder> {
    const holder = new LockHolder(options);
    await holder.waitForMessage('ready');
    return holder;
  }

  /** Acquires the lock. Resolves to its fencing token. */
  async acquire(): Promise<bigint> {
    this.messages.splice(0);
    this.send('acquire');
    return BigInt((await this.waitForMessage('acquired')).token);
  }

  /** Releases the lock. Resolves to whether the lock was held until then. */
  async release(): Promise<boolean> {
    this.send('release');
    return (await this.waitForMessage('released')).held;
  }

  /** What the process has reported of its lock since the latest `acquire`. */
  get observations(): LockObservation[] {
    return this.messages.filter((each): each is LockObservation => each.type === 'look');
  }

  /** When the signal of the lock aborted, in milliseconds of the monotonic clock that all processes share. */
  get abortedAt(): number | undefined {
    return this.messages.flatMap((each) => (each.type === 'aborted' ? each.at : []))[0];
  }

  get events(): string[] {
    return this.messages.flatMap((each) => (each.type === 'event' ? each.event : []));
  }

  /** Resumes the process. Resolves to its first reports about the lock after that. */
  async resumeAndObserve(): Promise<LockObservation[]> {
    const notifiedAt = Number(process.hrtime.bigint()) / 1e6;
    this.resume();
    return until('the process reports again', () => {
      const observations = this.observations.filter(({ from }) => from > notifiedAt);
      return observations.length >= 5 && observations;
    });
  }

  private waitForMessage<Type extends HolderMessage['type']>(
    type: Type,
  ): Promise<Extract<HolderMessage, { type: Type }>> {
    type Expected = Extract<HolderMessage, { type: Type }>;
    return until(`the process reports: ${type}`, () =>
      this.messages.find((each): each is Expected => each.type === type),
    ) as Promise<Expected>;
  }
}
