import { HttpException } from '@nestjs/common';
import { Observable } from 'rxjs';
import type { GrpcCall } from '../interop/microservices.adapter.js';
import { isObject } from '../utils/validate-options.js';

/** The socket of an HTTP/1 request, the stream of an HTTP/2 request, or the plain object of a serverless adapter. */
interface Connection {
  readonly destroyed?: boolean;
  /** Whether an HTTP/2 request has no body. */
  readonly endAfterHeaders?: boolean;
  once?(event: 'close', listener: () => void): unknown;
  removeListener?(event: 'close', listener: () => void): unknown;
}

/** An Express or Fastify request. Fastify keeps the underlying Node.js request in `raw`. */
export interface HttpRequest {
  readonly raw?: HttpRequest;
  readonly stream?: Connection;
  readonly socket?: Connection;
  readonly headers?: Readonly<Record<string, unknown>>;
  readonly method?: string;
  readonly complete?: boolean;
  readonly readableEnded?: boolean;
}

/** Returns whether a value is the request of Express or Fastify. */
export function isHttpRequest(value: unknown): value is HttpRequest {
  return isObject(value) && 'socket' in value;
}

/** The status that nginx logs for a request whose client has disconnected. */
const CLIENT_CLOSED_REQUEST = 499;
const READ_METHODS = ['GET', 'HEAD', 'OPTIONS', 'QUERY', 'SEARCH', 'TRACE'];
/** A sender that hangs up within this many milliseconds wants no response. A later one has timed out, and may retry. */
const FIRE_AND_FORGET_MS = 1_000;

/** Returns whether `ClientConnection.onDisconnect` has created this error. */
export function isDisconnectError(error: unknown): boolean {
  return error instanceof HttpException && error.getStatus() === CLIENT_CLOSED_REQUEST;
}

/** The connection of an HTTP request or a gRPC call. The client may close it at any time. */
export class ClientConnection {
  private readonly request: HttpRequest;
  private readonly connection: Connection | undefined;

  /** @param needsClient Whether the handler may never end if it starts after the client has left. */
  constructor(
    request: HttpRequest,
    private readonly needsClient = true,
  ) {
    this.request = request.raw ?? request;
    this.connection = this.request.stream ?? this.request.socket;
  }

  /** Returns a connection that closes when the client cancels the call, or when its deadline has passed. */
  static fromGrpcCall(call: GrpcCall): ClientConnection {
    const stream: Connection = {
      get destroyed() {
        return call.cancelled;
      },
      once: (_event, listener) => call.once('cancelled', listener),
      removeListener: (_event, listener) => call.removeListener('cancelled', listener),
    };
    return new ClientConnection({ stream });
  }

  /** Whether the request has a body that the application has not read to its end. */
  get isUploading(): boolean {
    const { headers = {}, readableEnded, stream } = this.request;
    const hasBody =
      Number(headers['content-length']) > 0 || 'transfer-encoding' in headers || stream?.endAfterHeaders === false;
    return hasBody && readableEnded === false;
  }

  /** Whether the request may change data, and has arrived completely. */
  get isCompleteWrite(): boolean {
    const { complete, method = 'GET' } = this.request;
    return !READ_METHODS.includes(method) && (complete === true || !this.isUploading);
  }

  get isClosed(): boolean {
    return this.connection?.destroyed === true;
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
    if (this.isClosed) onClose();
    else connection?.once?.('close', onClose);
    return () => connection?.removeListener?.('close', onClose);
  }

  /** Works like `onDisconnect`, but ignores the sender of a write that hangs up within `FIRE_AND_FORGET_MS`. */
  onCancel(abort: (reason: HttpException) => void): () => void {
    // Node.js discards an unread body when the connection closes.
    if (this.needsClient || !this.isCompleteWrite || this.isUploading) return this.onDisconnect(abort);
    const startedAt = performance.now();
    return this.onDisconnect((reason) => {
      if (performance.now() - startedAt >= FIRE_AND_FORGET_MS) abort(reason);
    });
  }

  /** Works like `onDisconnect`, and emits the error. */
  watchDisconnect(): Observable<HttpException> {
    return new Observable((subscriber) => this.onDisconnect((reason) => subscriber.next(reason)));
  }
}
