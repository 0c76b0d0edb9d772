import { isSharedArrayBuffer } from 'node:util/types';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { isIntegerInRange, type OptionRules, validateOptions } from '../../utils/validate-options.js';

/**
 * The options of `SharedMemoryBackend.allocate`.
 *
 * @experimental A minor version may change this API.
 */
export interface SharedMemorySizeOptions {
  /**
   * The expected number of keys that are in use at the same time, from 1 to 30,000. It determines the number of hash
   * buckets. You can use more keys, but then more keys have to share each bucket.
   *
   * @default 1024
   */
  readonly keys?: number | undefined;
  /**
   * The size of each hash bucket in bytes, from 256 to 2^20. The queue of a key needs about 120 bytes per claim, plus
   * the length of the key. Keys that hash to the same bucket share its space.
   *
   * @default 8192
   */
  readonly bytesPerBucket?: number | undefined;
}

/**
 * A key and its value in a bucket.
 *
 * @internal
 */
export interface BucketEntry {
  readonly key: Buffer;
  readonly version: bigint;
  /** When the entry was written, in nanoseconds of `process.hrtime`. All threads share that clock. */
  readonly writtenAt: bigint;
  readonly value: Buffer;
}

/**
 * A consistent copy of a bucket: its head, and the entries in the block that the head points to.
 *
 * @internal
 */
export interface BucketSnapshot {
  readonly head: bigint;
  readonly entries: readonly BucketEntry[];
}

/** The size of a table. There are more blocks than buckets, so that a withdrawal always finds a free block. */
interface TableSize {
  readonly bucketCount: number;
  readonly blockCount: number;
  readonly blockBytes: number;
}

/**
 * The indexes of the header fields, in 8-byte words. The buffer contains two tables, one for queues and one
 * for records, so that a record never takes space from a queue. Each table consists of four sections:
 *
 * - The header.
 * - The heads, one word per bucket. A head contains a change counter and the number of the block that stores the
 *   bucket's entries. Block numbers start at 1, and 0 means that the bucket is empty.
 * - The free list, one word per block. It contains the numbers of the free blocks in any order, and 0 in unused slots.
 * - The blocks. A block starts with one word for the length of its packed entries.
 */
enum Header {
  magic,
  buckets,
  blocks,
  blockBytes,
  /** The base of all versions. The version of a write is this value plus the new change counter of its bucket. */
  firstVersion,
  /** The index of the first head, which follows the header. */
  heads,
}
/** Identifies a buffer that `allocateBuffer` has created: "nlock3" in ASCII. */
const MAGIC = 0x6e6c_6f63_6b33n;
const WORD_BYTES = 8;
/** The number of low bits of a head that contain the block number. The remaining bits are the change counter. */
const BLOCK_BITS = 16n;
const BLOCK_MASK = (1n << BLOCK_BITS) - 1n;
/** Extra blocks for writes in progress. A worker that is terminated during a write leaks one block permanently. */
const SPARE_BLOCKS = 1_024;
/** The table for records has room for about 2,000 jobs. A bucket can contain three records of the maximum size. */
const RECORD_TABLE_SIZE: TableSize = { bucketCount: 128, blockCount: 128 + 64, blockBytes: 65_536 };
/** The size of an entry's header: version (8 bytes), write time (8), key length (4) and value length (4). */
const ENTRY_HEADER_BYTES = 24;

const SIZE_RULES: OptionRules<SharedMemorySizeOptions> = {
  keys: ['a whole number from 1 to 30000', (value) => isIntegerInRange(value, 1, 30_000)],
  bytesPerBucket: ['a whole number from 256 to 2^20', (value) => isIntegerInRange(value, 256, 2 ** 20)],
};

/**
 * Returns whether `allocateBuffer` has created the value.
 *
 * @internal
 */
export function isAllocatedBuffer(value: unknown): boolean {
  if (!isSharedArrayBuffer(value) || value.byteLength % WORD_BYTES !== 0) return false;
  return new BigInt64Array(value)[Header.magic] === MAGIC;
}

/**
 * Creates the shared buffer for the two `Buckets` tables, with all buckets empty.
 *
 * @throws LockConfigError if a size is out of range.
 * @internal
 */
export function allocateBuffer(size: SharedMemorySizeOptions): SharedArrayBuffer {
  validateOptions(size, SIZE_RULES, 'SharedMemoryBackend');
  const { keys = 1_024, bytesPerBucket = 8_192 } = size;
  const bucketCount = 2 ** Math.ceil(Math.log2(keys));
  const blockBytes = Math.ceil(bytesPerBucket / WORD_BYTES) * WORD_BYTES;
  const queueTableSize = { bucketCount, blockCount: bucketCount + SPARE_BLOCKS, blockBytes };
  const recordsOffset = computeLayout(queueTableSize).tableBytes;
  const buffer = new SharedArrayBuffer(recordsOffset + computeLayout(RECORD_TABLE_SIZE).tableBytes);
  initializeTable(new BigInt64Array(buffer), queueTableSize);
  initializeTable(new BigInt64Array(buffer, recordsOffset), RECORD_TABLE_SIZE);
  return buffer;
}

function initializeTable(words: BigInt64Array, size: TableSize): void {
  const { bucketCount, blockCount, blockBytes } = size;
  const { freeListIndex } = computeLayout(size);
  // Versions start at the current time in microseconds, so that they keep increasing across restarts of the process.
  words.set([MAGIC, BigInt(bucketCount), BigInt(blockCount), BigInt(blockBytes), BigInt(Date.now()) * 1_000n]);
  for (let block = 1; block <= blockCount; block += 1) words[freeListIndex + block - 1] = BigInt(block);
}

/** The layout of a table. `freeListIndex` is in words, and the other fields are in bytes. */
interface TableLayout {
  readonly freeListIndex: number;
  readonly blocksOffset: number;
  readonly tableBytes: number;
}

function computeLayout({ bucketCount, blockCount, blockBytes }: TableSize): TableLayout {
  const freeListIndex = Header.heads + bucketCount;
  const blocksOffset = (freeListIndex + blockCount) * WORD_BYTES;
  return { freeListIndex, blocksOffset, tableBytes: blocksOffset + blockCount * blockBytes };
}

function readTableSize(words: BigInt64Array): TableSize {
  return {
    bucketCount: Number(words[Header.buckets]),
    blockCount: Number(words[Header.blocks]),
    blockBytes: Number(words[Header.blockBytes]),
  };
}

/**
 * A lock-free hash table in shared memory. The head of a bucket points to the block with the bucket's entries, and that
 * block is never modified while it is in use. A write stores the new entries in a free block, and then replaces the
 * head with one atomic compare-and-exchange. As a result, no thread reads a partially written value, and a terminated
 * thread never blocks the others. At worst, a terminated thread leaks one block.
 *
 * Every write also increments the counter in the head, so a bucket whose head is unchanged still has the same entries.
 *
 * @internal
 */
export class Buckets {
  readonly words: BigInt64Array;
  private readonly bytes: Buffer;
  private readonly size: TableSize;
  private readonly layout: TableLayout;
  /**
   * The slot of the free list that this thread used last. The next search starts there, which keeps threads from
   * competing for the same slots.
   */
  private freeListCursor = 0;

  constructor(
    buffer: SharedArrayBuffer,
    private readonly table: 'queues' | 'records',
  ) {
    const offset = table === 'queues' ? 0 : computeLayout(readTableSize(new BigInt64Array(buffer))).tableBytes;
    this.words = new BigInt64Array(buffer, offset);
    this.bytes = Buffer.from(buffer, offset);
    this.size = readTableSize(this.words);
    this.layout = computeLayout(this.size);
  }

  /** Hashes a key with FNV-1a, and returns the index of its bucket's head in `words`. */
  getHeadIndex(key: Uint8Array): number {
    let hash = 0x811c9dc5;
    for (const byte of key) hash = Math.imul(hash ^ byte, 0x01000193);
    return Header.heads + ((hash ^ (hash >>> 15)) & (this.size.bucketCount - 1));
  }

  /** Returns a snapshot of the bucket whose head is at `index`. */
  read(index: number): BucketSnapshot {
    const { words } = this;
    for (;;) {
      const head = Atomics.load(words, index);
      const packed = this.copyBlock(Number(head & BLOCK_MASK));
      // Retry if the head has changed, because another thread may have reused the block during the copy. Use
      // `compareExchange` instead of `load`, so that the reads of `copyBlock` cannot be reordered after this
      // comparison.
      if (Atomics.compareExchange(words, index, head, head) === head) return { head, entries: unpackEntries(packed) };
    }
  }

  *readAll(): Iterable<BucketEntry> {
    for (let bucket = 0; bucket < this.size.bucketCount; bucket += 1) yield* this.read(Header.heads + bucket).entries;
  }

  /** Returns the version that a write gets if it replaces the given head. */
  getNextVersion(head: bigint): bigint {
    return this.words[Header.firstVersion]! + (head >> BLOCK_BITS) + 1n;
  }

  /**
   * Replaces the entries of a bucket. Returns false if another thread has changed the bucket since the snapshot.
   *
   * @throws LockConfigError if the entries do not fit into a block, or if no free block is left.
   */
  compareAndSwap(index: number, { head }: BucketSnapshot, entries: readonly BucketEntry[]): boolean {
    const { words } = this;
    const packed = packEntries(entries);
    const neededBytes = WORD_BYTES + packed.length;
    if (neededBytes > this.size.blockBytes) {
      if (this.table === 'records') {
        throw new LockConfigError('no room is left for the records of jobs. Use fewer jobs, or another backend');
      }
      throw new LockConfigError(
        `the queues in one bucket (keys: ${entries.length}) need ${neededBytes} bytes, ` +
          `but it has room for ${this.size.blockBytes}. ` +
          `Use SharedMemoryBackend.allocate({ bytesPerBucket: ${2 ** Math.ceil(Math.log2(neededBytes))} })` +
          (entries.length > 1 ? ', or more keys' : ''),
      );
    }
    const block = entries.length === 0 ? 0 : this.allocateBlock();
    if (block !== 0) {
      this.bytes.writeUInt32LE(packed.length, this.getBlockOffset(block));
      this.bytes.set(packed, this.getBlockOffset(block) + WORD_BYTES);
    }
    const nextHead = (((head >> BLOCK_BITS) + 1n) << BLOCK_BITS) | BigInt(block);
    const isSwapped = Atomics.compareExchange(words, index, head, nextHead) === head;
    const unusedBlock = isSwapped ? Number(head & BLOCK_MASK) : block;
    if (unusedBlock !== 0) this.freeBlock(unusedBlock);
    return isSwapped;
  }

  private copyBlock(block: number): Buffer {
    if (block === 0) return Buffer.alloc(0);
    const start = this.getBlockOffset(block) + WORD_BYTES;
    const length = Math.min(this.bytes.readUInt32LE(start - WORD_BYTES), this.size.blockBytes - WORD_BYTES);
    return Buffer.from(this.bytes.subarray(start, start + length));
  }

  private getBlockOffset(block: number): number {
    return this.layout.blocksOffset + (block - 1) * this.size.blockBytes;
  }

  private allocateBlock(): number {
    const { freeListIndex } = this.layout;
    const { blockCount } = this.size;
    for (let scanned = 0; scanned < blockCount; scanned += 1) {
      const block = Number(Atomics.exchange(this.words, freeListIndex + this.freeListCursor, 0n));
      if (block !== 0) return block;
      this.freeListCursor = (this.freeListCursor + 1) % blockCount;
    }
    throw new LockConfigError(
      'no free block is left, because too many threads were terminated during a write. Allocate a new buffer',
    );
  }

  private freeBlock(block: number): void {
    const { freeListIndex } = this.layout;
    const { blockCount } = this.size;
    while (Atomics.compareExchange(this.words, freeListIndex + this.freeListCursor, 0n, BigInt(block)) !== 0n) {
      this.freeListCursor = (this.freeListCursor + 1) % blockCount;
    }
  }
}

function packEntries(entries: readonly BucketEntry[]): Buffer {
  const chunks = entries.flatMap(({ key, version, writtenAt, value }) => {
    const header = Buffer.allocUnsafe(ENTRY_HEADER_BYTES);
    header.writeBigInt64LE(version, 0);
    header.writeBigInt64LE(writtenAt, 8);
    header.writeUInt32LE(key.length, 16);
    header.writeUInt32LE(value.length, 20);
    return [header, key, value];
  });
  return Buffer.concat(chunks);
}

function unpackEntries(packed: Buffer): readonly BucketEntry[] {
  const entries: BucketEntry[] = [];
  for (let offset = 0; offset < packed.length;) {
    const keyEnd = offset + ENTRY_HEADER_BYTES + packed.readUInt32LE(offset + 16);
    const end = keyEnd + packed.readUInt32LE(offset + 20);
    const [version, writtenAt] = [packed.readBigInt64LE(offset), packed.readBigInt64LE(offset + 8)];
    const key = packed.subarray(offset + ENTRY_HEADER_BYTES, keyEnd);
    entries.push({ key, version, writtenAt, value: packed.subarray(keyEnd, end) });
    offset = end;
  }
  return entries;
}
