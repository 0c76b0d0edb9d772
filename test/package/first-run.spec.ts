// test/compat/serial/fresh-clone.spec.ts runs the two commands of README themselves.
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, it } from '@jest/globals';
import { runLoadTest } from '../../demo/ticket-sale/load-test.js';
import { describeMissing } from '../../tools/requirements.mjs';

it('the demo opens no more connections at once than the 128 that macOS queues', async () => {
  const server = createServer({ keepAliveTimeout: 600_000 }, (_request, response) => response.end());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const queueLengths: number[] = [];
  let queueLength = 0;
  const onConnect = (): number => queueLengths.push((queueLength += 1));
  server.on('connection', () => (queueLength -= 1));
  subscribe('net.client.socket', onConnect);
  try {
    const urls = [`http://127.0.0.1:${(server.address() as AddressInfo).port}`];
    await runLoadTest({ urls, variant: 'locked', seats: 100, buyers: 500 }, () => undefined);
  } finally {
    unsubscribe('net.client.socket', onConnect);
    server.close().closeAllConnections();
  }
  expect(queueLengths).toHaveLength(500);
  expect(Math.max(...queueLengths)).toBeLessThanOrEqual(128);
});

it.each([
  ['debian', /installed. Run "sudo apt-get install redis-server"/],
  ['darwin', /installed. Run "brew install redis".$/],
  ['linux', /installed. Install it, and put it on the PATH.$/],
  ['win32', /do not run on Windows. Run them in WSL.$/],
] as const)('a missing server has a remedy for the system %s', (system, remedy) => {
  expect(describeMissing('Redis 7 or newer', system)).toMatch(remedy);
});
