import { HttpException } from '@nestjs/common';

/** The socket of an HTTP/1 request, or the stream of an HTTP/2 request. */
interface Connection {
  readonly destroyed?: boolean;
  once(event: 'close', listener: () => void): unknown;
  removeListener(event: 'close', listener: () => void): unknown;
}

/** An Express or Fastify request. Fastify keeps the underlying Node.js request in `raw`. */
export interface HttpRequest {
  readonly raw?: HttpRequest;
  readonly stream?: Connection;
  readonly socket?: Connection;
}

/** The status that nginx logs for a request whose client has disconnected. */
const CLIENT_CLOSED_REQUEST = 499;

/** The connection of an HTTP request. The client may close it while the request waits for its lock. */
export class ClientConnection {
  private readonly connection: Connection | undefined;

  constructor(request: HttpRequest) {
    const { stream, socket } = request.raw ?? request;
    this.connection = stream ?? socket;
  }

  /**
   * Calls `abort` with an error when the client disconnects, or immediately if it has already disconnected.
   *
   * @returns A function that removes the listener.
   */
  onDisconnect(abort: (reason: HttpException) => void): () => void {
    const { connection } = this;
    // Use an HttpException, because Nest would log any other error.
    const onClose = (): void => abort(new HttpException('The client closed the request', CLIENT_CLOSED_REQUEST));
    if (connection?.destroyed) onClose();
    else connection?.once('close', onClose);
    return () => connection?.removeListener('close', onClose);
  }
}
