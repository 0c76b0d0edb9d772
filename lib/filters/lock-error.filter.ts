import { type ArgumentsHost, Catch, HttpException, HttpStatus, Inject, Logger } from '@nestjs/common';
import { BaseExceptionFilter, ModulesContainer } from '@nestjs/core';
import { type Observable, throwError } from 'rxjs';
import { importedLockModules } from '../discovery/lock-modules.util.js';
import { LockConfigError } from '../errors/lock-config.error.js';
import type { LockNotAcquiredError } from '../errors/lock-not-acquired.error.js';
import { wasThrownByHandler, isLockError, type LockError, type LockErrorCode } from '../errors/lock.error.js';
import type { LockErrorResponse } from './lock-error-response.interface.js';

/** For `@Catch`, which uses `instanceof`. That is false for the errors of another copy of this package. */
class AnyLockError {
  static [Symbol.hasInstance](error: unknown): boolean {
    return isLockError(error);
  }
}

/**
 * Turns lock errors into responses. LockModule registers this filter for the whole application.
 *
 * | error | HTTP status | Retry-After |
 * | --- | --- | --- |
 * | LockNotAcquiredError: other callers held the lock | 423 | the time that the request waited, at least 1 second |
 * | LockBackendError: the server with the locks failed, or the application closes | 503 | 1 second |
 * | LockBackendError of a lock that a locked method needed: the work may have been done in part | 500 | |
 * | LockLostError: the work may have been done | 500 | |
 * | LockReentrancyError, LockConfigError: a mistake in the code | 500 | |
 *
 * The option `errorResponseFactory` of LockModule changes these responses. They are sent over HTTP, RPC, WebSockets and GraphQL.
 * Callers over other transports get the error itself. `docs/responses.md` has the format of each, and says where Nest needs
 * `@UseFilters(LockErrorFilter)`, and which of your own filters run first.
 *
 * LockBackendError is logged as a warning. So is LockNotAcquiredError for RPC, because the sender of an event gets no
 * response. All other lock errors are logged as errors.
 */
@Catch(AnyLockError)
export class LockErrorFilter extends BaseExceptionFilter {
  private readonly log = new Logger(LockErrorFilter.name);

  constructor(@Inject(ModulesContainer) private readonly modules: ModulesContainer) {
    super();
  }

  /** Sends the response, or lets Nest handle the error if the transport is unknown. */
  override catch(error: LockError, host: ArgumentsHost): Observable<never> | void {
    const type = host.getType<string>();
    // Then Nest rethrows the error.
    if (!['http', 'rpc', 'ws', 'graphql'].includes(type)) return undefined;
    this.logUnlessExpected(error, type);
    const { status, code, message, retryAfterSeconds, details } = this.answerTo(error);
    const facts = { code, ...(retryAfterSeconds !== undefined && { retryAfterSeconds }), ...details };
    // The same as RpcException, WsException and GraphQLError, without the packages of these classes.
    switch (type) {
      case 'http': {
        if (retryAfterSeconds !== undefined) this.setRetryAfter(host, retryAfterSeconds);
        const body = { statusCode: status, message, code, ...details };
        return super.catch(new HttpException(body, status, { cause: error }), host);
      }
      case 'rpc':
        return throwError(() => ({ message, ...facts, status: 'error' }));
      case 'ws':
        return sendException(host, { message, ...facts, status: 'error' });
      case 'graphql':
        throw Object.assign(new Error(message, { cause: error }), { extensions: facts });
    }
  }

  private setRetryAfter(host: ArgumentsHost, seconds: number): void {
    const adapter = this.httpAdapterHost?.httpAdapter;
    const response: unknown = host.getArgByIndex(1);
    if (adapter?.isHeadersSent(response) === false) adapter.setHeader(response, 'Retry-After', String(seconds));
  }

  private answerTo(error: LockError): LockErrorResponse {
    const usual = usualAnswer(error);
    const [own] = importedLockModules(this.modules).flatMap(({ options }) => options.errorResponseFactory ?? []);
    try {
      const answer = own?.(error, usual);
      return answer === undefined ? usual : checkedAnswer(answer);
    } catch (mistake) {
      // An error that a filter throws would end the process.
      this.log.error(mistake);
      return usual;
    }
  }

  private logUnlessExpected(error: LockError, type: string): void {
    // Without a stack trace, because a backend that is down fails every request in the same way.
    if (error.code === 'LOCK_BACKEND') this.log.warn(error.message);
    else if (error.code !== 'LOCK_NOT_ACQUIRED') this.log.error(error);
    // It may be an event, whose sender gets no response. The filter cannot tell events from messages.
    else if (type === 'rpc') this.log.warn(error.message);
  }
}

/** `HttpStatus` of Nest 10 does not have this status. */
const LOCKED = 423;

const INTERNAL = { status: HttpStatus.INTERNAL_SERVER_ERROR, message: 'Internal server error' };

const ANSWERS: Record<LockErrorCode, Pick<LockErrorResponse, 'status' | 'message'>> = {
  LOCK_NOT_ACQUIRED: {
    status: LOCKED,
    message: 'This resource is locked by another request. Try again later.',
  },
  LOCK_BACKEND: {
    status: HttpStatus.SERVICE_UNAVAILABLE,
    message: 'Locks are not available right now. Try again later.',
  },
  // Not 503, because clients and proxies repeat such a request, and its work may have been done.
  LOCK_LOST: {
    status: HttpStatus.INTERNAL_SERVER_ERROR,
    message: 'A lock was lost while the request was handled. The request may have taken effect, in part or in full.',
  },
  LOCK_REENTRANCY: INTERNAL,
  LOCK_CONFIG: INTERNAL,
};

/** Returns the response that is sent without `errorResponseFactory`. */
function usualAnswer(error: LockError): LockErrorResponse {
  const { code } = error;
  if (code === 'LOCK_BACKEND' && wasThrownByHandler(error)) return { ...ANSWERS.LOCK_LOST, code };
  // An error of another version of this package may have another code.
  const answer = { ...(ANSWERS[code] ?? INTERNAL), code };
  if (code === 'LOCK_BACKEND') return { ...answer, retryAfterSeconds: 1 };
  if (code !== 'LOCK_NOT_ACQUIRED') return answer;
  // As long as the request waited in vain.
  const { waitedMs } = error as LockNotAcquiredError;
  return { ...answer, retryAfterSeconds: Math.max(1, Math.ceil(waitedMs / 1000)) };
}

/** Checks the result of `errorResponseFactory`. @throws if it cannot be sent. */
function checkedAnswer(own: unknown): LockErrorResponse {
  const { status, code, message, retryAfterSeconds = 0, details = {} } = (own ?? {}) as LockErrorResponse;
  const sendable =
    Number.isInteger(status) &&
    status >= 400 &&
    status <= 599 &&
    typeof code === 'string' &&
    typeof message === 'string' &&
    Number.isFinite(retryAfterSeconds) &&
    retryAfterSeconds >= 0 &&
    // Throws for a value such as a bigint.
    JSON.stringify(details) !== undefined;
  if (sendable) return own as LockErrorResponse;
  throw new LockConfigError(
    'errorResponseFactory must return { status, code, message, retryAfterSeconds?, details? }, with a status from 400 to 599 and details that are valid JSON',
  );
}

interface WebSocketClient {
  readonly readyState?: number;
  send?(message: string): void;
  emit?(event: string, data: unknown): void;
}

/**
 * Sends an `exception` event to the client of a gateway. Its `cause` is the message that failed, as in events of Nest.
 */
function sendException(host: ArgumentsHost, report: object): void {
  const ws = host.switchToWs();
  const client = ws.getClient<WebSocketClient | undefined>();
  const data = { cause: { pattern: ws.getPattern(), data: ws.getData<unknown>() }, ...report };
  // A WebSocket of `ws` has `emit`, too, but that calls listeners in this process and sends nothing.
  if (typeof client?.readyState === 'number') client.send?.(JSON.stringify({ event: 'exception', data }));
  else client?.emit?.('exception', data);
}
