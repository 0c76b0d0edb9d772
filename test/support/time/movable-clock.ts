import { spawnSync } from 'node:child_process';
import { closeSync, mkdtempSync, openSync, rmSync, writeSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/**
 * Moves the wall clock of processes that are started with `env`, while they run. Their monotonic clock stays, as when
 * an administrator sets the clock of a machine. With `monotonic`, both clocks move, so time passes faster for these
 * processes. A process that sleeps until a timer of Node is due does not notice that by itself, so it must be woken.
 * libfaketime is no alternative, because redis-server does not start with it.
 */
export class MovableClock {
  readonly env: NodeJS.ProcessEnv;
  private readonly folder = mkdtempSync(join(tmpdir(), 'nestjs-locked-clock-'));
  private readonly offset = openSync(join(this.folder, 'offset'), 'w');

  /** @throws if there is no C compiler. The error says what to install. */
  constructor({ monotonic = false } = {}) {
    const library = join(this.folder, 'clock.so');
    this.move(0);
    const source = join(import.meta.dirname, 'movable-clock.c');
    const { status, error, stderr } = spawnSync('cc', ['-shared', '-fPIC', '-O1', '-o', library, source]);
    if (status !== 0) {
      this.remove();
      const advice = 'this test compiles C code, but cc failed. Install it (Debian: apt-get install gcc libc6-dev).';
      throw new Error(advice, { cause: error ?? String(stderr) });
    }
    this.env = { LD_PRELOAD: library, CLOCK_OFFSET_FILE: join(this.folder, 'offset') };
    if (monotonic) this.env['CLOCK_OFFSET_MONOTONIC'] = '1';
  }

  /** Sets how many seconds the clock is ahead of the real one. */
  move(offsetSeconds: number): void {
    const bytes = Buffer.alloc(8);
    bytes.writeBigInt64LE(BigInt(Math.round(offsetSeconds * 1e9)));
    // Writes in place and never truncates the file, because running processes have mapped it.
    writeSync(this.offset, bytes, 0, bytes.length, 0);
  }

  remove(): void {
    closeSync(this.offset);
    rmSync(this.folder, { recursive: true, force: true });
  }
}
