import { HttpException } from '@nestjs/common';

/** The connection of an HTTP/1 request, or the stream of an HTTP/2 one. */
interface Connection {
  readonly destroyed?: boolean;
  once(event: 'close', listener: () => void): unknown;
  removeListener(event: 'close', listener: () => void): unknown;
}

/** A request of Express, or of Fastify, which has that of Node in `raw`. */
export interface HttpRequest {
  readonly raw?: HttpRequest;
  readonly stream?: Connection;
  readonly socket?: Connection;
}

/** The status with which nginx logs such a request. */
const CLIENT_CLOSED_REQUEST = 499;

/** The client of an HTTP request, which may leave while the request waits for its lock. */
export class Client {
  private readonly connection: Connection | undefined;

  constructor(request: HttpRequest) {
    const { stream, socket } = request.raw ?? request;
    this.connection = stream ?? socket;
  }

  /** Calls `abort` with an error when the client leaves. Returns how to stop listening. */
  onLeave(abort: (reason: HttpException) => void): () => void {
    const { connection } = this;
    // An HttpException, because Nest logs all other errors.
    const closed = (): void => abort(new HttpException('The client closed the request', CLIENT_CLOSED_REQUEST));
    if (connection?.destroyed) closed();
    else connection?.once('close', closed);
    return () => connection?.removeListener('close', closed);
  }
}
