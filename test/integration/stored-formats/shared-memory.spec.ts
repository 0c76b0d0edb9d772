// The stored formats of version 1.0 in shared memory. A failure means a breaking change: processes with
// different versions would misread each other in a rolling deploy. Change the code, not the expected values.
import { beforeEach, expect, it } from '@jest/globals';
import { SharedMemoryBackend } from 'nestjs-locked/shared-memory';
import { testCasFormats } from './cas-formats.js';
import { FUTURE_SEQUENCE } from './version-1.js';

/** The two tables of a buffer for 16 keys with 1,024 bytes per bucket. Offsets and sizes are in bytes. */
const QUEUES = { offset: 0, buckets: 16, blocks: 1_040, blockBytes: 1_024 };
const RECORDS = { offset: 1_073_448, buckets: 128, blocks: 192, blockBytes: 65_536 };
const BUFFER_BYTES = 13_658_960;

function createBuffer(): SharedArrayBuffer {
  const created = new SharedArrayBuffer(BUFFER_BYTES);
  for (const { offset, buckets, blocks, blockBytes } of [QUEUES, RECORDS]) {
    const header = [0x6e6c_6f63_6b33, buckets, blocks, blockBytes, 1_700_000_000_000_000];
    const freeList = Array.from({ length: blocks }, (_, index) => index + 1);
    new BigInt64Array(created, offset).set([...header, ...Array<number>(buckets).fill(0), ...freeList].map(BigInt));
  }
  return created;
}

const buffer = createBuffer();

/** Finds the bucket of a key. The keys of the tests are never in the same bucket at the same time. */
function locate(key: string) {
  const { offset, buckets, blocks, blockBytes } = key.startsWith('nestjs-locked:record:') ? RECORDS : QUEUES;
  const hash = Buffer.from(key).reduce((sum, byte) => Math.imul(sum ^ byte, 0x01000193), 0x811c9dc5);
  const table = Buffer.from(buffer, offset);
  return {
    table,
    headOffset: 8 * (5 + ((hash ^ (hash >>> 15)) & (buckets - 1))),
    freeList: new BigInt64Array(buffer, offset + 8 * (5 + buckets), blocks),
    getBlock: (number: bigint) => table.subarray(8 * (5 + buckets + blocks) + Number(number - 1n) * blockBytes),
  };
}

beforeEach(() => new Uint8Array(buffer).set(new Uint8Array(createBuffer())));

testCasFormats({
  openBackend: () => new SharedMemoryBackend({ buffer }),
  async read(key) {
    const { table, headOffset, getBlock } = locate(key);
    const blockNumber = table.readBigInt64LE(headOffset) & 0xffffn;
    if (blockNumber === 0n) return undefined;
    const block = getBlock(blockNumber);
    const keyEnd = 32 + block.readUInt32LE(24);
    expect(block.toString('utf8', 32, keyEnd)).toBe(key);
    return { value: block.toString('utf8', keyEnd, keyEnd + block.readUInt32LE(28)), version: block.readBigInt64LE(8) };
  },
  async plant(key, value) {
    const { table, headOffset, freeList, getBlock } = locate(key);
    const blockNumber = Atomics.exchange(freeList, freeList.length - 1, 0n);
    const changeCount = (table.readBigInt64LE(headOffset) >> 16n) + 1n;
    const version = table.readBigInt64LE(32) + changeCount;
    const block = getBlock(blockNumber);
    block.writeUInt32LE(24 + key.length + value.length, 0);
    block.writeBigInt64LE(version, 8);
    block.writeBigInt64LE(process.hrtime.bigint(), 16);
    block.writeUInt32LE(key.length, 24);
    block.writeUInt32LE(value.length, 28);
    block.write(key + value, 32);
    table.writeBigInt64LE((changeCount << 16n) | blockNumber, headOffset);
    return version;
  },
  async advanceCounter() {
    Buffer.from(buffer).writeBigInt64LE(FUTURE_SEQUENCE, 32);
    return FUTURE_SEQUENCE;
  },
});

it('allocates a buffer with the same layout', () => {
  const allocated = Buffer.from(SharedMemoryBackend.allocate({ keys: 16, bytesPerBucket: 1_024 }));
  // The first version of a table is the current time.
  for (const { offset } of [QUEUES, RECORDS]) allocated.writeBigInt64LE(1_700_000_000_000_000n, offset + 32);
  expect(allocated.equals(Buffer.from(createBuffer()))).toBe(true);
});
