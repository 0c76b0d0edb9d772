import type { IncomingHttpHeaders, IncomingMessage, ServerResponse } from 'node:http';
import { text } from 'node:stream/consumers';
import { LocalServer } from './local-server.js';

interface ProviderRequest {
  readonly headers: IncomingHttpHeaders;
  readonly body: string;
}

/** An external HTTP service that records its requests. A test sets `respond` to choose the responses. */
export class HttpProvider extends LocalServer {
  readonly requests: ProviderRequest[] = [];
  respond: (request: ProviderRequest) => Promise<readonly [status: number, json: unknown]> = async () => [200, {}];

  protected async handle(incoming: IncomingMessage, response: ServerResponse): Promise<void> {
    const request = { headers: incoming.headers, body: await text(incoming) };
    this.requests.push(request);
    const [status, json] = await this.respond(request);
    response.writeHead(status, { 'Content-Type': 'application/json' }).end(JSON.stringify(json));
  }
}
