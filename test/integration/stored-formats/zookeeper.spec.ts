// The stored formats of version 1.0 on ZooKeeper. A failure means a breaking change: processes with
// different versions would misread each other in a rolling deploy. Change the code, not the expected values.
import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { ZooKeeperBackend } from 'nestjs-locked/zookeeper';
import { RawZooKeeperClient } from '../../support/backends/raw-zookeeper-client.js';
import { startZooKeeperServer, type ZooKeeperServer } from '../../support/servers/zookeeper-server.js';
import { openLocks, OTHER_PROCESS, OWN_PROCESS, PARSED_OTHER_PROCESS, PATIENT } from './version-1.js';

let server: ZooKeeperServer;
let raw: RawZooKeeperClient;
const open = () => openLocks(new ZooKeeperBackend({ connect: server.connect }), { leaseMs: 10_000 });

beforeAll(async () => {
  server = await startZooKeeperServer();
  raw = await RawZooKeeperClient.connect(server.connect);
  await raw.create('/nestjs-locked');
});
afterAll(async () => {
  await raw?.close();
  await server?.stop();
});

it.each([
  ['exclusive', 'order/1', '/nestjs-locked/order%2F1', /^[^,]+,1,0000000000$/],
  ['shared', '..', '/nestjs-locked/%2E%2E', /^[^,]+,all,0000000000$/],
] as const)('writes a node for a holder in the mode %s', async (mode, key, path, pattern) => {
  await open().run(key, { mode }, async (lock) => {
    const names = await raw.children(path);
    expect(names).toEqual([expect.stringMatching(pattern)]);
    expect((await raw.read(`${path}/${names[0]}`)).replace(/^\d+/, '<lease>')).toBe(`<lease> ${OWN_PROCESS}`);
    expect(lock.fencingToken).toBe((await raw.getCreationZxid(`${path}/${names[0]}`)) * 1_024n);
  });
});

it('is blocked by a stored holder, and continues its fencing tokens', async () => {
  const path = '/nestjs-locked/order%3A2/other,1,-000000001';
  await raw.create('/nestjs-locked/order%3A2');
  await raw.create(path);
  await raw.write(path, `10000 ${OTHER_PROCESS}`);
  const token = (await raw.getCreationZxid(path)) * 1_024n;
  const locks = open();
  expect(await locks.tryAcquire('order:2', PATIENT)).toBeNull();
  expect((await locks.inspect('order:2')).holders).toMatchObject([{ claim: 'other', process: PARSED_OTHER_PROCESS }]);
  await raw.remove(path);
  expect(await locks.run('order:2', (lock) => lock.fencingToken)).toBeGreaterThan(token);
});

it('writes and reads records', async () => {
  const { records } = open().backend;
  await records.write('job/a', { value: 'a b', ttlMs: 600_000 }, undefined);
  expect(await raw.read('/nestjs-locked/,records/job/job%2Fa')).toBe('600000 a b');
  await raw.create('/nestjs-locked/,records/job/job%2Fb');
  await raw.write('/nestjs-locked/,records/job/job%2Fb', '600000 c d');
  expect(await records.read('job/b')).toMatchObject({ value: 'c d' });
});
