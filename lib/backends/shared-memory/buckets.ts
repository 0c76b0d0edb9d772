import { LockConfigError } from '../../errors/lock-config.error.js';
import { REPORT_PREFIX } from '../cas/cas-store.interface.js';

/** The options of `SharedMemoryBackend.allocate`. */
export interface SharedMemorySize {
  /**
   * How many keys can have a queue at the same time, 1 to 30 000. More keys work, too, but share the room of others.
   * Default: 1024.
   */
  readonly keys?: number | undefined;
  /**
   * Room for the queue of a key, in bytes, 256 to 2^20. A queue needs about 120 bytes for each claim, and the key. Keys
   * that fall into the same bucket share the room. Default: 8192.
   */
  readonly bytesPerBucket?: number | undefined;
}

/** A key of a bucket, with its value. */
export interface Item {
  readonly key: Buffer;
  readonly version: bigint;
  /** When it was written, in nanoseconds by `process.hrtime`, which is the same in all threads. */
  readonly writtenAt: bigint;
  readonly value: Buffer;
}

/** A bucket as it was read: its head, and the content of the block that the head names. */
export interface Snapshot {
  readonly head: bigint;
  readonly content: readonly Item[];
}

/**
 * The buffer has words of 8 bytes: these, the heads of the buckets, and the numbers of the free blocks in any order, with
 * zeros between them. The blocks follow.
 */
enum Header {
  magic,
  buckets,
  blockBytes,
  /** All versions are larger than this one. */
  firstVersion,
  /** Index of the first head. */
  heads,
}
const MAGIC = 0x6e6c_6f63_6b32n;
const WORD = 8;
/** The number of a block takes this many bits of a head. The other bits count the changes of the head. */
const BLOCK_BITS = 16n;
const BLOCK_MASK = (1n << BLOCK_BITS) - 1n;
/** Blocks for writes under way. A worker that is terminated during a write takes one with it for good. */
const SPARE_BLOCKS = 1_024;
/** Reports of threads have buckets of their own, behind those of the queues, so that no queue lacks room because of them. */
const REPORT_BUCKETS = 64;
const REPORT = Buffer.from(REPORT_PREFIX);
/** Bytes for the version, the time, the length of the key and the length of the value. */
const ITEM_HEADER = 24;

/** @throws LockConfigError if a size is out of range. */
export function allocate({ keys = 1_024, bytesPerBucket = 8_192 }: SharedMemorySize): SharedArrayBuffer {
  const isAllowed = (size: number, least: number, most: number): boolean =>
    Number.isInteger(size) && size >= least && size <= most;
  if (!isAllowed(keys, 1, 30_000) || !isAllowed(bytesPerBucket, 256, 2 ** 20)) {
    throw new LockConfigError('SharedMemoryBackend: keys must be from 1 to 30000, and bytesPerBucket from 256 to 2^20');
  }
  const buckets = 2 ** Math.ceil(Math.log2(keys));
  const blockBytes = Math.ceil(bytesPerBucket / WORD) * WORD;
  const { free, blocks, data } = layoutOf(buckets);
  const words = new BigInt64Array(new SharedArrayBuffer(data + blocks * blockBytes));
  // Versions begin at the time, so that they also rise over restarts of the process.
  words.set([MAGIC, BigInt(buckets), BigInt(blockBytes), BigInt(Date.now()) * 1_000n]);
  for (let block = 1; block <= blocks; block += 1) words[free + block - 1] = BigInt(block);
  return words.buffer as SharedArrayBuffer;
}

/** `free`: index of the first word for a free block. `data`: offset of the first block, in bytes. */
function layoutOf(buckets: number): { readonly free: number; readonly blocks: number; readonly data: number } {
  const heads = buckets + REPORT_BUCKETS;
  // At least one for each bucket, so that a withdrawal always finds a free block.
  const blocks = heads + SPARE_BLOCKS;
  const free = Header.heads + heads;
  return { free, blocks, data: (free + blocks) * WORD };
}

/**
 * A hash table in shared memory. The head of a bucket names the block with its content, and that block is never
 * changed. A write puts the new content into a free block, and then replaces the head by one compare-and-exchange. So
 * no thread reads a value that is half written, and a terminated thread blocks no other one. At worst, one free block
 * is lost.
 *
 * Each write also counts up the head. So two equal heads have the same content.
 */
export class Buckets {
  readonly words: BigInt64Array;
  private readonly bytes: Buffer;
  private readonly buckets: number;
  private readonly blockBytes: number;
  /** Where this thread looks for a free block first: where it has put the last one. So it rarely meets another thread. */
  private slot = 0;

  /** @throws LockConfigError if the buffer was not created by `allocate`. */
  constructor(buffer: SharedArrayBuffer) {
    const isShared = Object.prototype.toString.call(buffer) === '[object SharedArrayBuffer]';
    this.words = new BigInt64Array(isShared && buffer.byteLength % WORD === 0 ? buffer : new SharedArrayBuffer(WORD));
    if (this.words[Header.magic] !== MAGIC) {
      throw new LockConfigError(
        'SharedMemoryBackend: buffer must be created with SharedMemoryBackend.allocate(), and passed to other threads unchanged',
      );
    }
    this.bytes = Buffer.from(buffer);
    this.buckets = Number(this.words[Header.buckets]);
    this.blockBytes = Number(this.words[Header.blockBytes]);
  }

  /** Returns the index of the head for a key. */
  headOf(key: Uint8Array): number {
    let hash = 0x811c9dc5;
    for (const byte of key) hash = Math.imul(hash ^ byte, 0x01000193);
    const mixed = hash ^ (hash >>> 15);
    const isReport = REPORT.equals(key.subarray(0, REPORT.length));
    return Header.heads + (isReport ? this.buckets + (mixed & (REPORT_BUCKETS - 1)) : mixed & (this.buckets - 1));
  }

  read(index: number): Snapshot {
    const { words } = this;
    for (;;) {
      const head = Atomics.load(words, index);
      const packed = this.copyOf(Number(head & BLOCK_MASK));
      // Another thread may have reused the block while it was copied. An exchange and not a load, because the reads above
      // must not be reordered after it.
      if (Atomics.compareExchange(words, index, head, head) === head) return { head, content: unpack(packed) };
    }
  }

  *readAll(): Iterable<Item> {
    for (let bucket = 0; bucket < this.buckets + REPORT_BUCKETS; bucket += 1)
      yield* this.read(Header.heads + bucket).content;
  }

  /** Returns the version of the next write, if the head does not change before it. */
  versionAfter(head: bigint): bigint {
    return this.words[Header.firstVersion]! + (head >> BLOCK_BITS) + 1n;
  }

  /** Returns false if another thread was faster. @throws LockConfigError if the content does not fit into a block. */
  swap(index: number, { head }: Snapshot, content: readonly Item[]): boolean {
    const { words } = this;
    const packed = pack(content);
    const needed = WORD + packed.length;
    if (needed > this.blockBytes) {
      throw new LockConfigError(
        `the queues in one bucket (keys: ${content.length}) need ${needed} bytes, but it has room for ${this.blockBytes}. ` +
          `Use SharedMemoryBackend.allocate({ bytesPerBucket: ${2 ** Math.ceil(Math.log2(needed))} })` +
          (content.length > 1 ? ', or more keys' : ''),
      );
    }
    const block = content.length === 0 ? 0 : this.takeBlock();
    if (block !== 0) {
      this.bytes.writeUInt32LE(packed.length, this.offset(block));
      this.bytes.set(packed, this.offset(block) + WORD);
    }
    const next = (((head >> BLOCK_BITS) + 1n) << BLOCK_BITS) | BigInt(block);
    const isSwapped = Atomics.compareExchange(words, index, head, next) === head;
    const unused = isSwapped ? Number(head & BLOCK_MASK) : block;
    if (unused !== 0) this.giveBack(unused);
    return isSwapped;
  }

  private copyOf(block: number): Buffer {
    if (block === 0) return Buffer.alloc(0);
    const start = this.offset(block) + WORD;
    const length = Math.min(this.bytes.readUInt32LE(start - WORD), this.blockBytes - WORD);
    return Buffer.from(this.bytes.subarray(start, start + length));
  }

  private offset(block: number): number {
    return layoutOf(this.buckets).data + (block - 1) * this.blockBytes;
  }

  private takeBlock(): number {
    const { free, blocks } = layoutOf(this.buckets);
    for (let looked = 0; looked < blocks; looked += 1) {
      const block = Number(Atomics.exchange(this.words, free + this.slot, 0n));
      if (block !== 0) return block;
      this.slot = (this.slot + 1) % blocks;
    }
    throw new LockConfigError(
      'no free block is left, because too many threads were terminated during a write. Allocate a new buffer',
    );
  }

  private giveBack(block: number): void {
    const { free, blocks } = layoutOf(this.buckets);
    while (Atomics.compareExchange(this.words, free + this.slot, 0n, BigInt(block)) !== 0n) {
      this.slot = (this.slot + 1) % blocks;
    }
  }
}

function pack(content: readonly Item[]): Buffer {
  const parts = content.flatMap(({ key, version, writtenAt, value }) => {
    const header = Buffer.allocUnsafe(ITEM_HEADER);
    header.writeBigInt64LE(version, 0);
    header.writeBigInt64LE(writtenAt, 8);
    header.writeUInt32LE(key.length, 16);
    header.writeUInt32LE(value.length, 20);
    return [header, key, value];
  });
  return Buffer.concat(parts);
}

function unpack(packed: Buffer): readonly Item[] {
  const content: Item[] = [];
  for (let at = 0; at < packed.length;) {
    const keyEnd = at + ITEM_HEADER + packed.readUInt32LE(at + 16);
    const end = keyEnd + packed.readUInt32LE(at + 20);
    const [version, writtenAt] = [packed.readBigInt64LE(at), packed.readBigInt64LE(at + 8)];
    const key = packed.subarray(at + ITEM_HEADER, keyEnd);
    content.push({ key, version, writtenAt, value: packed.subarray(keyEnd, end) });
    at = end;
  }
  return content;
}
