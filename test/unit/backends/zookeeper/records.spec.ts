import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { ZooKeeperClient } from '../../../../lib/backends/zookeeper/zookeeper-client.js';
import { type ZooKeeperBackend } from '../../../../lib/entries/zookeeper.js';
import { VirtualZooKeeper } from './virtual-zookeeper.js';

const DAY_MS = 86_400_000;
const SWEEP_INTERVAL_MS = 600_000;

describe('records on ZooKeeper', () => {
  let zooKeeper: VirtualZooKeeper;
  let backend: ZooKeeperBackend;
  let other: ZooKeeperBackend;
  beforeEach(() => {
    zooKeeper = new VirtualZooKeeper();
    [backend, other] = [zooKeeper.connect(), zooKeeper.connect()];
  });
  afterEach(async () => {
    jest.restoreAllMocks();
    await Promise.all([backend.close(), other.close()]);
    await zooKeeper.stop();
  });

  it('outlive the session of their writer, and have their age for a client that has never seen them', async () => {
    const version = await create(backend, 'job/a', DAY_MS);
    zooKeeper.isCut = true;
    await zooKeeper.sleep(60_000);
    zooKeeper.isCut = false;
    const record = await other.records.read('job/a');
    expect(record).toMatchObject({ version });
    expect(record?.ageMs).toBeCloseTo(60_000, -2);
  });

  it('are deleted by a listing once they have expired', async () => {
    await create(backend, 'run/short', 1_000);
    await create(backend, 'run/long', DAY_MS);
    await zooKeeper.sleep(2_000);
    const names = [];
    for await (const { name } of other.records.list('run/')) names.push(name);
    expect(names).toEqual(['run/long']);
    expect(zooKeeper.getRecordNodes('run')).toEqual(['run%2Flong']);
  });

  it('are swept after a write, at most 500 every ten minutes, and also behind 500 that stay', async () => {
    for (let n = 0; n < 500; n += 1) await create(backend, `job/${n}`, DAY_MS);
    for (let n = 0; n < 520; n += 1) await create(backend, `run/${n}`, 60_000);
    const counts = [];
    for (const pauseMs of [SWEEP_INTERVAL_MS, SWEEP_INTERVAL_MS, 0, SWEEP_INTERVAL_MS]) {
      await zooKeeper.sleep(pauseMs);
      await create(backend, `skips/${counts.length}`, DAY_MS);
      await zooKeeper.sleep(20_000);
      counts.push(zooKeeper.getRecordNodes('run').length);
    }
    expect(counts).toEqual([520, 20, 20, 0]);
    expect(zooKeeper.getRecordNodes('job')).toHaveLength(500);
  });

  it('are not deleted as expired if another client has written them meanwhile', async () => {
    await create(backend, 'job/a', 1_000);
    await zooKeeper.sleep(2_000);
    afterNextRead(() => create(other, 'job/a', DAY_MS));
    for await (const record of backend.records.list('job/')) expect(record).toBeUndefined();
    expect(await backend.records.read('job/a')).toBeDefined();
  });

  it('do not confirm a write to a node that another client has deleted and created again meanwhile', async () => {
    const version = await create(backend, 'job/a', DAY_MS);
    await zooKeeper.sleep(1_000);
    afterNextRead(async () => {
      await other.records.write('job/a', undefined, version);
      await create(other, 'job/a', DAY_MS);
    });
    const write = backend.records.write('job/a', { value: 'late', ttlMs: DAY_MS }, version);
    await expect(write).rejects.toThrow('replaced the node');
  });
});

/** Creates a record, and returns its version. */
async function create({ records }: ZooKeeperBackend, name: string, ttlMs: number): Promise<string | undefined> {
  const result = await records.write(name, { value: 'x', ttlMs }, undefined);
  if (!result.ok) throw new Error(`${name} exists`);
  return result.version;
}

/** Delays the result of the next read of a node until `interfere` has finished. */
function afterNextRead(interfere: () => Promise<unknown>): void {
  const read = jest.spyOn(ZooKeeperClient.prototype, 'read');
  read.mockImplementationOnce(async function (this: ZooKeeperClient, path) {
    read.mockRestore();
    const content = await this.read(path);
    await interfere();
    return content;
  });
}
