// These tests need OpenSSL, and rely on how Linux queues, buffers and resets loopback connections.
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer, type Server, type ServerResponse } from 'node:http';
import { connect as connectHttp2, createServer as createHttp2Server, type Http2ServerResponse } from 'node:http2';
import { createServer as createHttpsServer } from 'node:https';
import { type AddressInfo, connect, type Server as NetServer, type Socket } from 'node:net';
import { buffer, text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect as connectTls } from 'node:tls';
import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import type { INestApplication } from '@nestjs/common';
import { LockModule } from 'nestjs-locked';
import { HttpDrainer } from '../../../lib/shutdown/http-drainer.js';
import { advanceSeconds, createApp, freezeTime, LogCollector, until } from '../../support/applications/apps.js';
import { createCertificates } from '../../support/servers/certificates.js';

// The shutdown polls with real timers, but reads its deadlines from the clock, which only the tests move.
beforeEach(freezeTime);

function createDrainer(server: NetServer): HttpDrainer {
  return new HttpDrainer(server, () => performance.now());
}

async function listen(server: NetServer): Promise<number> {
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  return (server.address() as AddressInfo).port;
}

function closed(server: Server): Promise<unknown> {
  return new Promise((resolve) => server.close(resolve));
}

const REQUEST = 'GET / HTTP/1.1\r\nHost: a\r\n\r\n';
const LAST_REQUEST = 'GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n';

/** Resolves with the `Connection` headers of all responses on a socket, when the server has closed it. */
async function readConnectionHeaders(socket: Socket): Promise<string[]> {
  return (await text(socket)).match(/(?<=^Connection: )\S+/gm) ?? [];
}

it('keeps all idle connections for their next request, tells their clients to close, and then closes the rest', async () => {
  const server = createServer({ keepAliveTimeout: 600_000 }, (_request, response) => response.end('answer'));
  const drainer = createDrainer(server);
  const port = await listen(server);
  const sockets = Array.from({ length: 3 }, () => connect(port, '127.0.0.1'));
  const headers = sockets.map(readConnectionHeaders);
  for (const socket of sockets) {
    socket.write(REQUEST);
    await once(socket, 'data');
  }
  const drained = drainer.drain(new AbortController().signal, { nextRequestMs: 200_000 });
  await until(() => !server.listening);
  for (const index of [0, 1]) {
    // This is longer than the shutdown would otherwise keep the connection. Then it gets real time to poll.
    await advanceSeconds(60);
    await sleep(30);
    sockets[index]!.write(REQUEST);
    await headers[index];
  }
  await advanceSeconds(80);
  await drained;
  expect(await Promise.all(headers)).toEqual([['keep-alive', 'close'], ['keep-alive', 'close'], ['keep-alive']]);
  await closed(server);
});

it.each([
  ['an idle', [REQUEST], ['keep-alive', 'close']],
  ['an unused', [], ['close']],
])('answers a request that arrives on %s connection while the process is paused', async (_kind, earlier, expected) => {
  const server = createServer({ keepAliveTimeout: 600_000 }, (_request, response) => response.end('answer'));
  const drainer = createDrainer(server);
  const socket = connect(await listen(server), '127.0.0.1');
  const headers = readConnectionHeaders(socket);
  await once(socket, 'connect');
  for (const request of earlier) {
    socket.write(request);
    await once(socket, 'data');
  }
  const drained = drainer.drain(new AbortController().signal);
  await until(() => !server.listening);
  // The process is paused just before the drainer next reads the clock.
  jest.spyOn(performance, 'now').mockImplementationOnce(() => {
    socket.write(REQUEST);
    jest.advanceTimersByTime(60_000);
    return performance.now();
  });
  expect(await headers).toEqual(expected);
  await drained;
  await closed(server);
});

it('accepts the queued connections of a busy server, even after the time for new connections is over', async () => {
  const server = createServer((_request, response) => response.end('answer'));
  // Each turn of the event loop takes longer than the poll interval of the drainer.
  server.on('connection', () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10));
  const drainer = createDrainer(server);
  const port = await listen(server);
  const sockets = Array.from({ length: 20 }, () => connect(port, '127.0.0.1'));
  for (const socket of sockets) socket.write(LAST_REQUEST);
  const drained = drainer.drain(new AbortController().signal);
  jest.advanceTimersByTime(60_000);
  expect(await Promise.all(sockets.map(readConnectionHeaders))).toEqual(sockets.map(() => ['close']));
  await drained;
  await closed(server);
});

it('a plain Node.js server also resets a connection that arrives between its last accept and its close', async () => {
  const server = createServer((_request, response) => response.end('answer'));
  const socket = connect(await listen(server), '127.0.0.1');
  socket.write(REQUEST);
  // The socket connects in the next tick, and the server would accept it in the next turn of the event loop.
  process.nextTick(() => server.close());
  await expect(text(socket)).rejects.toMatchObject({ code: 'ECONNRESET' });
});

it('answers the requests on connections that the system has accepted, but the server has not', async () => {
  const server = createServer((_request, response) => response.end('answer'));
  const drainer = createDrainer(server);
  const port = await listen(server);
  const sockets = Array.from({ length: 20 }, () => connect(port, '127.0.0.1'));
  for (const socket of sockets) socket.write(LAST_REQUEST);
  const answers = Promise.all(sockets.map((socket) => text(socket)));
  // The sockets connect in the next tick, and the server accepts them in later turns of the event loop.
  await new Promise((resolve) => process.nextTick(resolve));
  await drainer.drain(new AbortController().signal);
  expect(await answers).toEqual(Array(20).fill(expect.stringMatching(/answer$/)));
  await closed(server);
});

it('does not take a server with steady traffic for idle between two requests', async () => {
  const server = createServer((_request, response) => response.end('answer'));
  const drainer = createDrainer(server);
  const port = await listen(server);
  const send = (): Promise<string> => text(connect(port, '127.0.0.1').end(LAST_REQUEST));
  for (let count = 0; count < 10; count += 1) await send();
  const answer = send();
  await new Promise((resolve) => process.nextTick(resolve));
  const drained = drainer.drain(new AbortController().signal, { freesIdlePort: true });
  expect(await answer).toMatch(/answer$/);
  await drained;
});

it('waits for a response that has not begun, but not for a stream or for a connection without a request', async () => {
  const waiting: ServerResponse[] = [];
  const server = createServer((request, response) => {
    if (request.url === '/stream') response.write('begins');
    else waiting.push(response);
  });
  const drainer = createDrainer(server);
  const port = await listen(server);
  const url = `http://127.0.0.1:${port}`;
  const stream = await fetch(`${url}/stream`);
  const silent = connect(port, '127.0.0.1');
  await once(silent, 'connect');
  const silentClosed = once(silent, 'close');
  const answer = fetch(url);
  await until(() => waiting.length > 0);
  let hasLeft = false;
  const left = drainer.drain(new AbortController().signal).then(() => (hasLeft = true));
  await until(() => !server.listening);
  await advanceSeconds(60);
  await sleep(30);
  expect(hasLeft).toBe(false);
  waiting[0]!.end('answer');
  expect(await (await answer).text()).toBe('answer');
  await Promise.all([left, silentClosed]);
  await stream.body!.cancel();
  await closed(server);
});

it('finds the open response of a TLS connection', async () => {
  const certificates = createCertificates();
  const [ca, cert, key] = [certificates.ca, certificates.cert, certificates.key].map((path) => readFileSync(path));
  certificates.remove();
  const server = createHttpsServer({ cert, key });
  const drainer = createDrainer(server);
  const socket = connectTls({ host: '127.0.0.1', port: await listen(server), ca });
  socket.write(REQUEST);
  const [, response] = await once(server, 'request');
  const drained = drainer.drain(new AbortController().signal);
  await until(() => !server.listening);
  response.end('answer');
  expect(await readConnectionHeaders(socket)).toEqual(['close']);
  await drained;
});

it('lets the streams of an HTTP/2 client end, and tells the client to open no more', async () => {
  const waiting: Http2ServerResponse[] = [];
  const server = createHttp2Server((_request, response) => void waiting.push(response));
  const drainer = createDrainer(server);
  const client = connectHttp2(`http://127.0.0.1:${await listen(server)}`);
  const clientClosed = once(client, 'close');
  const request = client.request({ ':path': '/' });
  await until(() => waiting.length > 0);
  const leaving = drainer.drain(new AbortController().signal);
  await once(client, 'goaway');
  waiting[0]!.end('answer');
  expect(await text(request)).toBe('answer');
  await advanceSeconds(1);
  await Promise.all([leaving, clientClosed]);
});

it('drains an HTTP/2 server that has just destroyed a session', async () => {
  const server = createHttp2Server();
  const drainer = createDrainer(server);
  const client = connect({ port: await listen(server), host: '127.0.0.1', allowHalfOpen: true });
  const [session] = await once(server, 'session');
  // The session emits no close event until the client has closed its side.
  session.close();
  await until(() => session.destroyed);
  await drainer.drain(AbortSignal.abort());
  expect(server.listening).toBe(false);
  client.destroy();
});

it('closes the idle connections, but not that of a slow reader whose response has ended since the drain began', async () => {
  const body = Buffer.alloc(20_000_000);
  const server = createServer({ keepAliveTimeout: 600_000 });
  const drainer = createDrainer(server);
  const port = await listen(server);
  const send = async (request = REQUEST): Promise<[Socket, ServerResponse]> => {
    const socket = connect(port, '127.0.0.1');
    socket.write(request);
    const [, response] = await once(server, 'request');
    return [socket, response];
  };
  const [[idle, small], [stalled, earlier], [slow, later]] = [await send(), await send(), await send(LAST_REQUEST)];
  small.end();
  earlier.end(body);
  const drained = drainer.drain(AbortSignal.abort());
  later.end(body);
  await drained;
  const serverClosed = closed(server);
  await text(idle);
  expect((await buffer(slow)).length).toBeGreaterThan(body.length);
  await serverClosed;
  stalled.destroy();
});

it('tells a client to close whose later request has a body that nobody reads', async () => {
  const server = createServer({ keepAliveTimeout: 600_000 }, (_request, response) => response.end('answer'));
  const drainer = createDrainer(server);
  const socket = connect(await listen(server), '127.0.0.1');
  const headers = readConnectionHeaders(socket);
  await once(socket, 'connect');
  const drained = drainer.drain(new AbortController().signal);
  await until(() => !server.listening);
  socket.write('POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 4\r\n\r\nbody');
  expect(await headers).toEqual(['close']);
  await drained;
});

describe('an application with a keep-alive connection', () => {
  async function start(log?: LogCollector): Promise<INestApplication> {
    const app = await createApp({ imports: [LockModule.forRoot()] }, log);
    // Otherwise Node.js would close the connection after a while.
    app.getHttpServer().keepAliveTimeout = 0;
    await app.listen(0, '127.0.0.1');
    const socket = connect((app.getHttpServer().address() as AddressInfo).port, '127.0.0.1');
    socket.write(REQUEST);
    await once(socket, 'data');
    return app;
  }

  it('closes while the timers are faked', async () => {
    const app = await start();
    await app.close();
    expect(app.getHttpServer().listening).toBe(false);
  });

  it('closes although the drain fails', async () => {
    const log = new LogCollector();
    const app = await start(log);
    jest.spyOn(HttpDrainer.prototype, 'drain').mockRejectedValueOnce(new Error('unexpected'));
    await app.close();
    expect(log.warnings).toEqual([expect.stringContaining('without draining the HTTP server: Error: unexpected')]);
  });
});
