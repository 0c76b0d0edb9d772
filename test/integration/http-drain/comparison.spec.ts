import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import http, { type IncomingMessage } from 'node:http';
import { connect } from 'node:http2';
import https from 'node:https';
import { join } from 'node:path';
import type { Readable, Writable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { finished } from 'node:stream/promises';
import { afterAll, expect, it } from '@jest/globals';
import { TestProcess } from '../../support/processes/test-process.js';
import { createCertificates } from '../../support/servers/certificates.js';
import { until } from '../../support/time/until.js';
import type { Settings } from './server.process.js';

/** More than the buffers of a loopback connection can take. */
const LARGE = 20_000_000;

const certificates = createCertificates();
const ca = readFileSync(certificates.ca);
afterAll(() => certificates.remove());

/** A request on a connection of its own, which the client would keep alive. */
interface Exchange {
  readonly request: Writable;
  readonly response: Promise<Readable>;
  disconnect(): void;
}

function sendHttp1(origin: string, method: string, path: string): Exchange {
  const { Agent, request: send } = origin.startsWith('https') ? https : http;
  const agent = new Agent({ keepAlive: true, ca });
  const headers = method === 'PUT' ? { 'content-type': 'application/octet-stream' } : {};
  const request = send(origin + path, { agent, method, headers });
  const response = once(request, 'response').then(([message]) => message as IncomingMessage);
  return { request, response, disconnect: () => agent.destroy() };
}

function sendHttp2(origin: string, method: string, path: string): Exchange {
  const session = connect(origin, { ca, maxSessionMemory: 100 }).on('error', () => undefined);
  const headers = method === 'PUT' ? { 'content-type': 'application/octet-stream' } : {};
  const request = session.request({ ':method': method, ':path': path, ...headers });
  return { request, response: once(request, 'response').then(() => request), disconnect: () => session.destroy() };
}

/** Stops an application while it serves requests. Returns all that its clients and its process manager can see. */
async function deploy(settings: Settings) {
  const application = new TestProcess(join(import.meta.dirname, 'server.process.ts'), [JSON.stringify(settings)]);
  const waitForLines = (line: string, count = 1): Promise<unknown> =>
    until(line, () => application.lines.filter((each) => each === line).length === count);
  const exchanges: Exchange[] = [];
  try {
    await waitForLines('ready');
    const origin = `${settings.tls ? 'https' : 'http'}://127.0.0.1:${String(await application.request('port'))}`;
    const send = (method: string, path: string): Exchange => {
      const exchange = (settings.isHttp2 ? sendHttp2 : sendHttp1)(origin, method, path);
      exchanges.push(exchange);
      return exchange;
    };
    // Slow clients continue only after the drain has given up on them.
    const pause = (): Promise<unknown> => waitForLines('Nest has closed the server');
    const download = async (path: string, beforeReading?: () => Promise<unknown>): Promise<number> => {
      const { request, response } = send('GET', path);
      request.end();
      const [body] = await Promise.all([response, beforeReading?.()]);
      return (await buffer(body)).length;
    };
    const upload = async (path: string): Promise<number> => {
      const { request, response } = send('PUT', path);
      request.write(Buffer.alloc(1_000));
      const sent = finished(request, { readable: false });
      const rest = pause().then(() => request.end(Buffer.alloc(LARGE - 1_000)));
      // A server of HTTP/2 cancels the rest of an upload that it has answered.
      const [body] = await Promise.all([response.then(buffer), rest, settings.isHttp2 ? sent.catch(String) : sent]);
      return body.length;
    };

    const idle = await download('/quick');
    const transfers = {
      small: download('/whole/1000'),
      large: download(`/whole/${LARGE}`),
      largeForSlowReader: download(`/whole/${LARGE}`, pause),
      stream: download(`/stream/${LARGE}`),
      streamForSlowReader: download(`/stream/${LARGE}`, pause),
      slowUpload: upload('/upload'),
      unreadUpload: upload('/unread-upload'),
    };
    const results = Promise.all(
      Object.entries(transfers).map(async ([name, size]) => [name, await size.catch(String)]),
    );
    await waitForLines('request', Object.keys(transfers).length);
    const stopped = application.stop('SIGTERM');
    const bytes = { idle, ...Object.fromEntries(await results) };
    for (const exchange of exchanges) exchange.disconnect();
    await stopped;
    return { bytes, exit: application.exit, output: application.lines };
  } finally {
    await application.stop();
  }
}

// Each of the four servers of Node.js once, with both platforms among them.
it.each([
  ['Express', 'HTTPS'],
  ['Fastify', 'HTTP'],
  ['Fastify', 'HTTP/2'],
  ['Fastify', 'HTTP/2 with TLS'],
] as const)('a shutdown of %s over %s ends as it does without LockModule', async (platform, protocol) => {
  const tls = /HTTPS|TLS/.test(protocol) ? certificates : undefined;
  const settings = { platform, isHttp2: protocol.includes('HTTP/2'), tls };
  const [alone, withModule] = await Promise.all([false, true].map((hasModule) => deploy({ ...settings, hasModule })));
  expect(alone).toMatchObject({ bytes: { largeForSlowReader: LARGE, streamForSlowReader: LARGE }, exit: 'SIGTERM' });
  expect(alone?.output).toContain('hook onApplicationShutdown');
  expect(withModule).toEqual(alone);
});
