import { type IncomingMessage, type ServerResponse } from 'node:http';
import { until } from '../../support/until.js';
import { LocalServer } from './local-server.js';

/** Responds when the test calls `answer`. */
export class HeldServer extends LocalServer {
  /** How many requests were open at a time, at most. */
  most = 0;
  private readonly open: ServerResponse[] = [];

  protected handle(_request: IncomingMessage, response: ServerResponse): void {
    this.open.push(response);
    this.most = Math.max(this.most, this.open.length);
  }

  /** How many requests are open. */
  get pending(): number {
    return this.open.length;
  }

  /** Answers the oldest open request. Waits for one if there is none. */
  async answer(text: string): Promise<void> {
    const response = await until('a request arrives', () => this.open.shift());
    response.end(text);
  }
}
