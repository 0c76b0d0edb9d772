import { Socket } from 'node:net';
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Run } from './contenders/contender.js';
import { type Contender, contenders, type Holder, holders } from './contenders/index.js';

/** What a process has to measure. */
export interface MeasurementOptions<Name extends Contender = Contender> {
  readonly contender: Name;
  readonly url: string;
  readonly forMs: number;
  /** Number of callers, or of held locks. */
  readonly count: number;
  /** Whether each lock on a free key has a new key. Default: each caller keeps its key. */
  readonly newKeys?: boolean;
}

const SECTION_MS = 1;

/** Number of locks that are asked for at a time. All at once would measure how buffers fill. */
const BATCH_SIZE = 200;

const connected = new Map<string, Run | Promise<Run>>();
/** Kept, so that the garbage collector does not free the locks. */
const held: unknown[] = [];
let keyCount = 0;

/** The kinds of measurements. Each runs in one process, and returns figures that can be sent to another one. */
export const measurements = {
  /** Each caller locks a key of its own again and again. */
  async freeKeys(options: MeasurementOptions) {
    const run = await connect(options);
    const nothing = async (): Promise<void> => undefined;
    let locks = 0;
    let isOver = false;
    const startedAt = performance.now();
    const callers = Array.from({ length: options.count }, async (_, caller) => {
      const key = `bench:${options.contender}:${caller}`;
      while (!isOver) {
        await run(options.newKeys ? `bench:${process.pid}:${(keyCount += 1)}` : key, nothing);
        locks += 1;
        // Not after each lock, because reading the clock takes a tenth of the time of a lock in memory.
        if (locks % 10 === 0) isOver = performance.now() - startedAt >= options.forMs;
      }
    });
    await Promise.all(callers);
    return { locks, perSecond: (locks * 1_000) / (performance.now() - startedAt) };
  },

  /** All callers want one key again and again. Each has at least one section. */
  async busyKey(options: MeasurementOptions) {
    const run = await connect(options);
    const sections = Array.from({ length: options.count }, () => 0);
    let longestMs = 0;
    const endCount = countCommands();
    const startedAt = performance.now();
    const callers = sections.map(async (_, caller) => {
      do {
        const calledAt = performance.now();
        await run(`bench:${options.contender}`, async () => {
          longestMs = Math.max(longestMs, performance.now() - calledAt);
          sections[caller] = sections[caller]! + 1;
          await sleep(SECTION_MS);
        });
      } while (performance.now() - startedAt < options.forMs);
    });
    await Promise.all(callers);
    return { sections, longestMs, commands: endCount(), elapsedMs: performance.now() - startedAt };
  },

  /** Acquires locks and keeps them. Measures their memory, and then how long their renewals stall the event loop. */
  async heldLocks({ contender, url, forMs, count }: MeasurementOptions<Holder>) {
    const hold = holders[contender](url);
    // The locks of the previous process have not expired yet.
    const prefix = `bench:${process.pid}`;
    await hold(`${prefix}:first`);
    const before = measureHeapBytes();
    for (let index = 0; index < count; index += BATCH_SIZE) {
      const keys = Array.from(
        { length: Math.min(BATCH_SIZE, count - index) },
        (_, each) => `${prefix}:${index + each}`,
      );
      held.push(...(await Promise.all(keys.map(hold))));
    }
    const bytes = (measureHeapBytes() - before) / count;
    const delays = monitorEventLoopDelay({ resolution: 1 });
    delays.enable();
    const cpuBefore = process.cpuUsage();
    await sleep(forMs);
    const { user, system } = process.cpuUsage(cpuBefore);
    delays.disable();
    return { heapBytes: bytes, longestStallMs: delays.max / 1e6, cpuMicros: (user + system) / count };
  },
};

export type Measurements = typeof measurements;

/** Returns the connection of a contender, which all its measurements with as many callers use. */
function connect({ contender, url, count }: MeasurementOptions): Run | Promise<Run> {
  const name = `${contender} ${url} ${count}`;
  const run = connected.get(name) ?? contenders[contender](url, count);
  connected.set(name, run);
  return run;
}

/**
 * Starts to count the commands that this process sends to Redis. The server has a count, too, but with those of its
 * other clients. Returns a function that ends the count and returns it.
 */
function countCommands(): () => number {
  const { write } = Socket.prototype;
  let commands = 0;
  Socket.prototype.write = function (this: Socket, data: Uint8Array | string, ...rest: unknown[]): boolean {
    commands += data.toString().match(/\*\d+\r\n\$/g)?.length ?? 0;
    return Reflect.apply(write, this, [data, ...rest]) as boolean;
  };
  return () => {
    Socket.prototype.write = write;
    return commands;
  };
}

/** Needs --expose-gc. It collects twice, because the first collection may free objects that keep others alive. */
function measureHeapBytes(): number {
  globalThis.gc!();
  globalThis.gc!();
  return process.memoryUsage().heapUsed;
}
