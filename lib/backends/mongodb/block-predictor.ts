import type { Version } from '../cas/cas-store.interface.js';
import { VERSION_BLOCK_SIZE } from './version-counter.js';

/** Guesses which block the counter will accept, from the server's time. A wrong guess only costs two more requests. */
export class BlockPredictor {
  /** The server's time in microseconds minus the monotonic time of this process, which makes guesses a little late. */
  private offset = 0n;
  private lastBlock = 0n;

  /** @param serverTime A block that the server has just chosen, or its time in microseconds. */
  synchronize(serverTime: Version): void {
    this.offset = serverTime - readMicroseconds();
    this.lastBlock = serverTime;
  }

  predict(): Version {
    const byTime = ((this.offset + readMicroseconds()) / VERSION_BLOCK_SIZE) * VERSION_BLOCK_SIZE;
    this.lastBlock = byTime > this.lastBlock ? byTime : this.lastBlock + VERSION_BLOCK_SIZE;
    return this.lastBlock;
  }
}

function readMicroseconds(): bigint {
  return BigInt(Math.floor(performance.now() * 1_000));
}
