import { once } from 'node:events';
import { createServer, type IncomingHttpHeaders } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';

interface ProviderRequest {
  readonly headers: IncomingHttpHeaders;
  readonly body: string;
}

/** An external HTTP service that records its requests. A test sets `respond` to choose the responses. */
export class HttpProvider {
  readonly requests: ProviderRequest[] = [];
  respond: (request: ProviderRequest) => Promise<readonly [status: number, json: unknown]> = async () => [200, {}];

  private readonly server = createServer(async (incoming, response) => {
    const request = { headers: incoming.headers, body: await text(incoming) };
    this.requests.push(request);
    const [status, json] = await this.respond(request);
    response.writeHead(status, { 'Content-Type': 'application/json' }).end(JSON.stringify(json));
  });

  /** Starts the server, and returns its URL. */
  async start(): Promise<string> {
    await once(this.server.listen(0, '127.0.0.1'), 'listening');
    return `http://127.0.0.1:${(this.server.address() as AddressInfo).port}`;
  }

  async stop(): Promise<void> {
    this.server.closeAllConnections();
    await once(this.server.close(), 'close');
  }
}
