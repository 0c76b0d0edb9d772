import { type IncomingMessage, type ServerResponse } from 'node:http';
import { LocalServer } from '../../../support/applications/local-server.js';
import { until } from '../../../support/time/until.js';

/** Responds when the test calls `respond`. */
export class ManualServer extends LocalServer {
  /** How many requests were open at a time, at most. */
  maxConcurrent = 0;
  private readonly open: ServerResponse[] = [];

  protected handle(_request: IncomingMessage, response: ServerResponse): void {
    this.open.push(response);
    this.maxConcurrent = Math.max(this.maxConcurrent, this.open.length);
  }

  /** How many requests are open. */
  get pending(): number {
    return this.open.length;
  }

  /** Answers the oldest open request. Waits for one if there is none. */
  async respond(text: string): Promise<void> {
    const response = await until('a request arrives', () => this.open.shift());
    response.end(text);
  }
}
