import { ServerResponse } from 'node:http';
import { isNativeError } from 'node:util/types';
import {
  type ArgumentsHost,
  Catch,
  type ExceptionFilter,
  HttpException,
  HttpStatus,
  Inject,
  Logger,
} from '@nestjs/common';
import { ApplicationConfig, BaseExceptionFilter, ModulesContainer } from '@nestjs/core';
import { isObservable, type Observable, of, throwError } from 'rxjs';
import { getLockModules } from '../discovery/get-lock-modules.util.js';
import { isLockError } from '../errors/is-lock-error.js';
import { LockConfigError } from '../errors/lock-config.error.js';
import type { LockErrorResponse } from '../errors/lock-error-response.interface.js';
import type { LockNotAcquiredError } from '../errors/lock-not-acquired.error.js';
import { type LockError, type LockErrorCode, wasThrownByBody } from '../errors/lock.error.js';
import { findGrpcCall, type GrpcCall } from '../interop/microservices.adapter.js';
import { getCaughtTypes, getGlobalFilters, matchesError } from '../interop/nest-core.adapter.js';

/** The `HttpStatus` enum of Nest 10 does not have this status. */
const HTTP_STATUS_LOCKED = 423;

const INTERNAL_ERROR_RESPONSE = { status: HttpStatus.INTERNAL_SERVER_ERROR, message: 'Internal server error' };

const DEFAULT_RESPONSES: Record<LockErrorCode, Pick<LockErrorResponse, 'status' | 'message'>> = {
  LOCK_NOT_ACQUIRED: {
    status: HTTP_STATUS_LOCKED,
    message: 'This resource is locked by another request. Try again later.',
  },
  LOCK_BACKEND: {
    status: HttpStatus.SERVICE_UNAVAILABLE,
    message: 'Locks are not available right now. Try again later.',
  },
  // The status is not 503, because clients and proxies retry after a 503, and this request may already have taken
  // effect.
  LOCK_LOST: {
    status: HttpStatus.INTERNAL_SERVER_ERROR,
    message: 'A lock was lost while the request was handled. The request may have taken effect, in part or in full.',
  },
  LOCK_REENTRANCY: INTERNAL_ERROR_RESPONSE,
  LOCK_CONFIG: INTERNAL_ERROR_RESPONSE,
};

/** The status codes of gRPC: https://grpc.io/docs/guides/status-codes/. */
const GRPC_STATUS = { RESOURCE_EXHAUSTED: 8, FAILED_PRECONDITION: 9, ABORTED: 10, INTERNAL: 13, UNAVAILABLE: 14 };

/** The requests whose error has gone to a filter of the application, which may pass it back to a LockErrorFilter. */
const delegatedHosts = new WeakSet<ArgumentsHost>();

/** Marks `AnyLockError`, and thereby the filters of every copy of this package. */
const ANY_LOCK_ERROR = Symbol.for('nestjs-locked:AnyLockError');

/**
 * Makes `@Catch` match every lock error. `@Catch` uses `instanceof`, and `instanceof LockError` is false for the errors
 * of another copy of this package.
 *
 * @internal
 */
export class AnyLockError {
  static readonly [ANY_LOCK_ERROR] = true;

  static [Symbol.hasInstance](error: unknown): boolean {
    return isLockError(error);
  }
}

/**
 * Converts lock errors to responses. LockModule registers this filter for the whole application.
 *
 * | Error | HTTP status | Retry-After |
 * | --- | --- | --- |
 * | LockNotAcquiredError: other callers held the lock | 423 | the time that the request waited, at least 1 second |
 * | LockNotAcquiredError: `runWithReservation` did not find the reservation | 423 | |
 * | LockBackendError: the backend failed, or the application is shutting down | 503 | 1 second |
 * | LockBackendError from a nested lock inside a locked method: part of the work may have been done | 500 | |
 * | LockLostError: the work may have been done | 500 | |
 * | LockReentrancyError, LockConfigError: a programming error | 500 | |
 *
 * The `errorResponseFactory` option of LockModule customizes these responses. They are sent over HTTP, RPC, WebSockets
 * and GraphQL. Over gRPC, the three statuses become ABORTED, UNAVAILABLE and INTERNAL. On other transports, the caller
 * receives the error itself. `docs/errors.md` describes each format. It also explains where Nest needs
 * `@UseFilters(LockErrorFilter)`.
 *
 * Over HTTP, the global filters of the application receive the response as an `HttpException`, whose non-enumerable
 * `cause` is the lock error. A filter that names a lock error in `@Catch` receives the error itself. So does a
 * catch-all filter if the status is 500. It then responds, logs and reports as for any other unexpected error.
 *
 * LockBackendError is logged as a warning. LockNotAcquiredError is logged (as a warning) only for RPC, because the
 * sender of an RPC event receives no response. All other lock errors are logged as errors.
 */
@Catch(AnyLockError)
export class LockErrorFilter extends BaseExceptionFilter {
  private readonly lockLogger = new Logger(LockErrorFilter.name);

  constructor(
    @Inject(ModulesContainer) private readonly modules: ModulesContainer,
    @Inject(ApplicationConfig) private readonly application: ApplicationConfig,
  ) {
    super();
  }

  /** Sends the response, or lets Nest handle the error if the transport is unknown. */
  override catch(error: LockError, host: ArgumentsHost): Observable<undefined> | void {
    const transport = host.getType<string>();
    // If the filter returns undefined, Nest rethrows the error.
    if (!['http', 'rpc', 'ws', 'graphql'].includes(transport)) return undefined;
    const response = this.createResponse(error);
    if (transport === 'http') return this.catchOverHttp(error, host, response);
    this.logUnlessExpected(error, transport);
    const { status, code, message, retryAfterSeconds, details } = response;
    const fields = { code, ...(retryAfterSeconds !== undefined && { retryAfterSeconds }), ...details };
    // Produce the formats of RpcException, WsException and GraphQLError without importing their packages.
    switch (transport) {
      case 'rpc': {
        const call = findGrpcCall(host);
        if (call !== undefined) return sendGrpcError(host, call, { code: toGrpcStatus(status), message });
        return throwError(() => ({ message, ...fields, status: 'error' }));
      }
      case 'ws':
        return sendException(host, { message, ...fields, status: 'error' });
      case 'graphql':
        throw Object.assign(new Error(message, { cause: error }), { extensions: fields });
    }
  }

  /** Passes the lock error itself to a filter of the application that expects it, or else responds. */
  private catchOverHttp(error: LockError, host: ArgumentsHost, response: LockErrorResponse): void {
    const respond = (): void => this.respondOverHttp(error, host, response);
    const filter = this.findApplicationFilters(error, host).at(-1);
    const isUnexpected = response.status === HttpStatus.INTERNAL_SERVER_ERROR;
    if (filter !== undefined && (isUnexpected || namesError(filter, error)))
      this.delegate(filter, error, host, respond);
    else respond();
  }

  /** Converts the response to an HttpException, which a filter of the application or Nest's own filter sends. */
  private respondOverHttp(error: LockError, host: ArgumentsHost, response: LockErrorResponse): void {
    const { status, code, message, retryAfterSeconds, details } = response;
    this.logUnlessExpected(error, 'http');
    if (retryAfterSeconds !== undefined) this.setRetryAfter(host, retryAfterSeconds);
    const exception = new HttpException({ statusCode: status, message, code, ...details }, status);
    // Nest's option `cause` is enumerable, so a filter that sends the whole exception would reveal the key.
    Object.defineProperty(exception, 'cause', { value: error, enumerable: false, writable: true, configurable: true });
    const send = (): void => super.catch(exception, host);
    const filter = this.findApplicationFilters(exception, host).findLast((each) => !(each instanceof LockErrorFilter));
    if (filter !== undefined) this.delegate(filter, exception, host, send);
    else send();
  }

  /** Returns the other global filters that match an error. Nest would choose the last one. */
  private findApplicationFilters(error: Error, host: ArgumentsHost): ExceptionFilter[] {
    if (delegatedHosts.has(host)) return [];
    return getGlobalFilters(this.application, host.switchToHttp().getRequest<object>()).filter(
      (filter) =>
        matchesError(filter, error) &&
        !getCaughtTypes(filter).some((type) => ANY_LOCK_ERROR in type) &&
        // A subclass may have its own `@Catch`. Compare the classes, because Nest may have a Proxy of this instance.
        Object.getPrototypeOf(filter) !== Object.getPrototypeOf(this),
    );
  }

  /** Lets a filter of the application respond to an HTTP request. Calls `fallback` if that filter cannot do so. */
  private delegate(filter: ExceptionFilter, error: Error, host: ArgumentsHost, fallback: () => void): void {
    delegatedHosts.add(host);
    const onResult = (result: unknown): void => {
      // A filter that was written for RPC or GraphQL returns its response, and leaves an HTTP request unanswered.
      if (isObservable(result) || isNativeError(result)) fallback();
    };
    const onError = (filterError: unknown): void => {
      if (filterError !== error) this.lockLogger.error(filterError);
      fallback();
    };
    let result: unknown;
    try {
      result = filter.catch(error, host);
    } catch (filterError) {
      // The filter has converted the error. Nest's exception layer passes the new one to the global filters.
      if (filterError instanceof HttpException && filterError !== error) throw filterError;
      result = Promise.reject(filterError);
    }
    // The fallback can throw if the filter has responded after all, which must not end the process.
    Promise.resolve(result)
      .then(onResult, onError)
      .catch((fallbackError: unknown) => this.lockLogger.error(fallbackError));
  }

  private setRetryAfter(host: ArgumentsHost, seconds: number): void {
    const adapter = this.httpAdapterHost?.httpAdapter;
    const response: unknown = host.getArgByIndex(1);
    const value = String(seconds);
    // A middleware has the response of Node.js, which the Fastify adapter accepts only since Nest 12.
    if (response instanceof ServerResponse && !response.headersSent) response.setHeader('Retry-After', value);
    else if (adapter?.isHeadersSent(response) === false) adapter.setHeader(response, 'Retry-After', value);
  }

  private createResponse(error: LockError): LockErrorResponse {
    const defaultResponse = createDefaultResponse(error);
    const [factory] = getLockModules(this.modules).flatMap(({ options }) => options.errorResponseFactory ?? []);
    try {
      const response = factory?.(error, defaultResponse);
      return response === undefined ? defaultResponse : validateResponse(response);
    } catch (factoryError) {
      // Do not rethrow, because an error from an exception filter would crash the process.
      this.lockLogger.error(factoryError);
      return defaultResponse;
    }
  }

  private logUnlessExpected(error: LockError, transport: string): void {
    // Omit the stack trace, because a backend that is down fails every request in the same way.
    if (error.code === 'LOCK_BACKEND') this.lockLogger.warn(error.message);
    else if (error.code !== 'LOCK_NOT_ACQUIRED') this.lockLogger.error(error);
    // The sender of an RPC event receives no response, and the filter cannot distinguish events from messages.
    else if (transport === 'rpc') this.lockLogger.warn(error.message);
  }
}

/** Returns whether the `@Catch` of a filter has a class of the error that is more specific than `Error`. */
function namesError(filter: ExceptionFilter, error: LockError): boolean {
  return getCaughtTypes(filter).some((type) => error instanceof type && !(new Error() instanceof type));
}

/** Returns the response that is sent unless `errorResponseFactory` replaces it. */
function createDefaultResponse(error: LockError): LockErrorResponse {
  const { code } = error;
  if (code === 'LOCK_BACKEND' && wasThrownByBody(error)) return { ...DEFAULT_RESPONSES.LOCK_LOST, code };
  // An error from another version of this package may have an unknown code.
  const response = { ...(DEFAULT_RESPONSES[code] ?? INTERNAL_ERROR_RESPONSE), code };
  if (code === 'LOCK_BACKEND') return { ...response, retryAfterSeconds: 1 };
  if (code !== 'LOCK_NOT_ACQUIRED') return response;
  const { reason, waitedMs } = error as LockNotAcquiredError;
  if (reason === 'not-reserved') return { ...response, message: 'This resource is not reserved for this request.' };
  // Suggest a retry after the same time that the request has already waited.
  return { ...response, retryAfterSeconds: Math.max(1, Math.ceil(waitedMs / 1000)) };
}

/**
 * Returns the result of `errorResponseFactory` if it is a valid response.
 *
 * @throws LockConfigError if the response is invalid, or TypeError if its `details` cannot be serialized.
 */
function validateResponse(response: unknown): LockErrorResponse {
  const { status, code, message, retryAfterSeconds = 0, details = {} } = (response ?? {}) as LockErrorResponse;
  const isValid =
    Number.isInteger(status) &&
    status >= 400 &&
    status <= 599 &&
    typeof code === 'string' &&
    typeof message === 'string' &&
    Number.isFinite(retryAfterSeconds) &&
    retryAfterSeconds >= 0 &&
    // `JSON.stringify` throws for a value such as a bigint.
    JSON.stringify(details) !== undefined;
  if (isValid) return response as LockErrorResponse;
  throw new LockConfigError(
    'errorResponseFactory must return { status, code, message, retryAfterSeconds?, details? }, with a status from 400 to 599 and details that are valid JSON',
  );
}

/** Converts an HTTP status, so that `errorResponseFactory` applies to gRPC too. */
function toGrpcStatus(status: number): number {
  if (status === HTTP_STATUS_LOCKED || status === HttpStatus.CONFLICT) return GRPC_STATUS.ABORTED;
  if (status === HttpStatus.TOO_MANY_REQUESTS) return GRPC_STATUS.RESOURCE_EXHAUSTED;
  if (status === HttpStatus.SERVICE_UNAVAILABLE) return GRPC_STATUS.UNAVAILABLE;
  return status < HttpStatus.INTERNAL_SERVER_ERROR ? GRPC_STATUS.FAILED_PRECONDITION : GRPC_STATUS.INTERNAL;
}

function sendGrpcError(host: ArgumentsHost, call: GrpcCall, error: object): Observable<undefined> {
  const [request, callback] = host.getArgs<unknown[]>();
  if (request !== call) return throwError(() => error);
  // With `@GrpcStreamCall`, the handler gets the call itself. Nest would not send the error, but end the process.
  if (typeof callback === 'function') callback(error);
  else call.emit('error', error);
  return of(undefined);
}

interface WebSocketClient {
  readonly readyState?: number;
  send?(message: string): void;
  emit?(event: string, data: unknown): void;
}

/**
 * Sends an `exception` event to the client of a gateway. As in Nest's own events, `cause` holds the pattern and the
 * data of the incoming message whose handler failed.
 */
function sendException(host: ArgumentsHost, payload: object): void {
  const ws = host.switchToWs();
  const client = ws.getClient<WebSocketClient | undefined>();
  const send = (cause: object): void => {
    const data = { cause, ...payload };
    // A WebSocket of the `ws` package also has `emit`, but that method only calls local listeners and sends nothing.
    if (typeof client?.readyState === 'number') client.send?.(JSON.stringify({ event: 'exception', data }));
    else client?.emit?.('exception', data);
  };
  try {
    send({ pattern: ws.getPattern(), data: ws.getData<unknown>() });
  } catch {
    // The data of a client may be too deep to be serialized, and an error from a filter would end the process.
    send({ pattern: ws.getPattern() });
  }
}
