import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { expect, it } from '@jest/globals';
import { ResponseTimeouts } from '../../../lib/utils/response-timeouts.js';
import { TestCluster, trackPromise } from '../../support/backends/test-cluster.js';
import { flushPromises, VirtualClock } from '../../support/time/virtual-clock.js';

function setUp() {
  const clock = new VirtualClock();
  const timeouts = new ResponseTimeouts(clock);
  const fired: string[] = [];
  return {
    clock,
    timeouts,
    fired,
    start: (name: string, ms: number) => timeouts.start(ms, true, () => fired.push(name)),
  };
}

it('fires each timeout on time if the process runs, unless it was canceled', async () => {
  const { clock, timeouts, fired, start } = setUp();
  start('long', 1_000);
  const canceled = start('canceled', 500);
  start('short', 250);
  expect(timeouts.cancel(canceled)).toBe(true);
  await clock.advance(249);
  expect(fired).toEqual([]);
  await clock.advance(750);
  expect(fired).toEqual(['short']);
  await clock.advance(1);
  expect(fired).toEqual(['short', 'long']);
});

it('does not count the time in which the event loop was blocked', async () => {
  const { clock, fired, start } = setUp();
  start('before', 1_000);
  await clock.advance(300);
  clock.stall(60_000);
  start('during', 1_000);
  await clock.advance(589);
  expect(fired).toEqual([]);
  await clock.advance(1);
  expect(fired).toEqual(['before']);
  await clock.advance(410);
  expect(fired).toEqual(['before', 'during']);
});

it('still fires if the event loop is blocked in every turn', async () => {
  const { clock, fired, start } = setUp();
  start('timeout', 1_000);
  for (let turn = 0; turn < 11; turn += 1) {
    expect(fired).toEqual([]);
    clock.stall(2_000);
    await clock.advance(0);
  }
  expect(fired).toEqual(['timeout']);
});

it('fires timeouts that are due in quick succession on time, although every timer is a little late', async () => {
  const clock = new VirtualClock();
  const setTimeout = clock.setTimeout.bind(clock);
  clock.setTimeout = (callback, delayMs) => setTimeout(callback, delayMs + 1);
  const timeouts = new ResponseTimeouts(clock);
  let firedCount = 0;
  for (let index = 0; index < 1_000; index += 1) timeouts.start(500 + index / 100, true, () => (firedCount += 1));
  await clock.advance(520);
  expect(firedCount).toBe(1_000);
});

it('reads a response that arrived while the event loop was blocked before it fires', async () => {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const client = connect((server.address() as AddressInfo).port, '127.0.0.1');
  const [[peer]] = (await Promise.all([once(server, 'connection'), once(client, 'connect')])) as [[Socket], unknown];
  await flushPromises();
  const first = await new Promise((resolve) => {
    new ResponseTimeouts().start(20, true, () => resolve('timeout'));
    client.on('data', () => resolve('response'));
    peer.write('response');
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 100);
  });
  client.destroy();
  peer.destroy();
  server.close();
  expect(first).toBe('response');
});

it('does not time out a request while a body that blocks the event loop checks its signal', async () => {
  const world = new TestCluster();
  const { locks, network } = world.process({ leaseMs: 60_000 });
  const held = await locks.acquire('held');
  network.fault = () => world.after(2);
  const call = trackPromise(locks.run('other', () => 'ran'));
  await flushPromises();
  for (let step = 0; step < 200 && !held.signal.aborted; step += 1) world.clock.stall(50);
  await world.clock.advance(10);
  expect([call.value, network.count('attempt')]).toEqual(['ran', 2]);
});
