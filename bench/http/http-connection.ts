import { connect, type Socket } from 'node:net';

/** How long the application may take to respond. */
const TIMEOUT_MS = 120_000;

/**
 * A keep-alive connection that sends one request at a time. The client of Node.js needs about as much CPU time as the
 * application, and would limit the rate on a small machine.
 */
export class HttpConnection {
  private readonly socket: Socket;
  private received = '';
  private pending: { resolve(): void; reject(error: Error): void } | undefined;

  constructor(port: number) {
    this.socket = connect({ host: '127.0.0.1', port, noDelay: true, timeout: TIMEOUT_MS })
      .setEncoding('latin1')
      .on('data', (text: string) => this.receive(text))
      .on('error', (error) => this.pending?.reject(error))
      .on('timeout', () => this.pending?.reject(new Error('the application did not respond in time')))
      .on('close', () => this.pending?.reject(new Error('the application closed the connection')));
  }

  /** Resolves when the response has arrived. Rejects if its status is not 201. */
  post(path: string): Promise<void> {
    return new Promise((resolve, reject) => {
      this.pending = { resolve, reject };
      this.socket.write(`POST ${path} HTTP/1.1\r\nHost: localhost\r\n\r\n`);
    });
  }

  close(): void {
    this.socket.destroy();
  }

  private receive(text: string): void {
    const response = this.received + text;
    // Each body is a flat JSON object, also that of an error.
    const isComplete = response.endsWith('}');
    this.received = isComplete ? '' : response;
    if (!isComplete) return;
    if (response.startsWith('HTTP/1.1 201')) this.pending?.resolve();
    else this.pending?.reject(new Error(`the application responded with ${response}`));
  }
}
