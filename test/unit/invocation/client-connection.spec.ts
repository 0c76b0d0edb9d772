import { EventEmitter, once } from 'node:events';
import * as http from 'node:http';
import * as http2 from 'node:http2';
import type { AddressInfo, Server } from 'node:net';
import { afterEach, expect, it, jest } from '@jest/globals';
import { ClientConnection, type HttpRequest } from '../../../lib/invocation/client-connection.js';

const cleanups: (() => unknown)[] = [];
afterEach(() => cleanups.splice(0).forEach((cleanup) => cleanup()));

async function listen(server: Server): Promise<string> {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  cleanups.push(() => server.close());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** Each starts an upload without a Content-Length. `cancel` resolves when the server has noticed the cancellation. */
const UPLOADS = {
  async 'HTTP/1.1'() {
    const server = http.createServer();
    const upload = http.request(await listen(server), { method: 'POST' }).on('error', () => undefined);
    cleanups.push(() => upload.destroy());
    upload.write('the first part');
    const request: HttpRequest & { socket: EventEmitter } = (await once(server, 'request'))[0];
    const closed = new Promise((resolve) => request.socket.once('close', resolve));
    return { request, cancel: () => (upload.destroy(), closed) };
  },
  async 'HTTP/2'() {
    const server = http2.createServer();
    const session = http2.connect(await listen(server));
    cleanups.push(() => session.destroy());
    const upload = session.request({ ':method': 'POST' });
    upload.write('the first part');
    const request: HttpRequest & { stream: EventEmitter } = (await once(server, 'request'))[0];
    const closed = new Promise((resolve) => request.stream.once('close', resolve));
    return { request, cancel: () => (upload.destroy(), closed) };
  },
};

it.each(Object.entries(UPLOADS))('an upload over %s counts as one without a length', async (_name, start) => {
  const { request } = await start();
  // The second form is the request of Fastify.
  expect([request, { raw: request }].map((each) => new ClientConnection(each).isUploading)).toEqual([true, true]);
});

it.each(Object.entries(UPLOADS))('a listener learns of an earlier disconnect over %s', async (_name, start) => {
  const { request, cancel } = await start();
  await cancel();
  const abort = jest.fn();
  new ClientConnection(request).onDisconnect(abort);
  expect(abort).toHaveBeenCalledTimes(1);
});

it('the cancellation of a gRPC call reaches only the listeners that were not removed', () => {
  const call = Object.assign(new EventEmitter(), { cancelled: false });
  const connection = ClientConnection.fromGrpcCall(call);
  const [kept, removed] = [jest.fn(), jest.fn()];
  connection.onDisconnect(kept);
  connection.onDisconnect(removed)();
  call.emit('cancelled');
  expect([kept, removed].map(({ mock }) => mock.calls.length)).toEqual([1, 0]);
});
