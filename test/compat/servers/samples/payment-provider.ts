import { type IncomingMessage, type ServerResponse } from 'node:http';
import { json } from 'node:stream/consumers';
import { LocalServer } from '../../../support/applications/local-server.js';

/**
 * A payment provider that charges once for each idempotency key. It refuses a key whose first request still runs, as
 * large providers do, and declines amounts from 1000 with 402.
 */
export class PaymentProvider extends LocalServer {
  /** The booking of each charge. */
  readonly charged: number[] = [];
  private readonly responses = new Map<unknown, number>();
  private readonly running = new Set<unknown>();
  private readonly held = new Map<number, (result: () => void) => void>();

  protected async handle(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { booking, amount } = (await json(request)) as { booking: number; amount: number };
    const key = request.headers['idempotency-key'];
    if (this.running.has(key)) {
      response.writeHead(409).end('a request with this key still runs');
      return;
    }
    this.running.add(key);
    response.on('close', () => this.running.delete(key));
    if (!this.responses.has(key)) {
      this.responses.set(key, amount < 1000 ? 201 : 402);
      if (amount < 1000) this.charged.push(booking);
    }
    const result = (): void => void response.writeHead(this.responses.get(key)!).end();
    const hold = this.held.get(booking);
    this.held.delete(booking);
    if (hold) hold(result);
    else setTimeout(result, 20);
  }

  /** Holds the next answer for a booking back. Resolves after the charge, to the function that sends the answer. */
  hold(booking: number): Promise<() => void> {
    return new Promise((resolve) => void this.held.set(booking, resolve));
  }

  /** Providers keep keys for a day or so. */
  forgetKeys(): void {
    this.responses.clear();
  }
}
