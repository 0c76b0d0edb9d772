import { once } from 'node:events';
import { createServer, type Server, type ServerResponse } from 'node:http';
import { connect as connectHttp2, createServer as createHttp2Server, type Http2ServerResponse } from 'node:http2';
import { type AddressInfo, connect, type Server as NetServer } from 'node:net';
import { text } from 'node:stream/consumers';
import { expect, it } from '@jest/globals';
import { HttpLeave } from '../../lib/nest/http-shutdown.js';
import { until } from '../support/apps.js';

async function listen(server: NetServer): Promise<number> {
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  return (server.address() as AddressInfo).port;
}

function closed(server: Server): Promise<unknown> {
  return new Promise((resolve) => server.close(resolve));
}

it('answers the next request on an idle connection, tells its client to close, and waits for no other one', async () => {
  const server = createServer((_request, response) => response.end('answer'));
  const leave = new HttpLeave(server);
  const port = await listen(server);
  const sockets = [connect(port, '127.0.0.1'), connect(port, '127.0.0.1')];
  const answers = sockets.map((socket) => text(socket));
  for (const socket of sockets) {
    socket.write('GET / HTTP/1.1\r\nHost: a\r\n\r\n');
    await once(socket, 'data');
  }
  const left = leave.leave(new AbortController().signal, 600_000);
  await until(() => !server.listening);
  // Longer than the server would otherwise keep the connection.
  await new Promise((resolve) => setTimeout(resolve, 300));
  sockets[0]!.write('GET / HTTP/1.1\r\nHost: a\r\n\r\n');
  await left;
  const connections = (await Promise.all(answers)).map((all) => all.match(/(?<=^Connection: )\S+/gm));
  expect(connections).toEqual([['keep-alive', 'close'], ['keep-alive']]);
  await closed(server);
});

it('waits for a response that has not begun, but not for a stream or for a connection without a request', async () => {
  const waiting: ServerResponse[] = [];
  const server = createServer((request, response) => {
    if (request.url === '/stream') response.write('begins');
    else waiting.push(response);
  });
  const leave = new HttpLeave(server);
  const port = await listen(server);
  const url = `http://127.0.0.1:${port}`;
  const stream = await fetch(`${url}/stream`);
  const silent = connect(port, '127.0.0.1');
  await once(silent, 'connect');
  const answer = fetch(url);
  await until(() => waiting.length > 0);
  let hasLeft = false;
  const left = leave.leave(new AbortController().signal).then(() => (hasLeft = true));
  await until(() => !server.listening);
  expect(hasLeft).toBe(false);
  waiting[0]!.end('answer');
  expect(await (await answer).text()).toBe('answer');
  await Promise.all([left, once(silent, 'close')]);
  await stream.body!.cancel();
  await closed(server);
});

it('lets the streams of an HTTP/2 client end, and tells the client to open no more', async () => {
  const waiting: Http2ServerResponse[] = [];
  const server = createHttp2Server((_request, response) => void waiting.push(response));
  const leave = new HttpLeave(server);
  const client = connectHttp2(`http://127.0.0.1:${await listen(server)}`);
  const request = client.request({ ':path': '/' });
  await until(() => waiting.length > 0);
  const leaving = leave.leave(new AbortController().signal);
  await once(client, 'goaway');
  waiting[0]!.end('answer');
  expect(await text(request)).toBe('answer');
  await Promise.all([leaving, once(client, 'close')]);
});
