import { createHash, timingSafeEqual } from 'node:crypto';
import type { ServerResponse } from 'node:http';
import { type CanActivate, type ExecutionContext, HttpException, Logger, UnauthorizedException } from '@nestjs/common';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { assertKnownOptions } from '../../core/utils/validate-options.js';
import type { FrameworkRequest } from './access.guard.js';

/** The user name and the password that `basicAuth` accepts. */
export interface BasicAuthOptions {
  /** Without a colon. */
  readonly user: string;
  /** Read it from the environment or from a secret store, not from the code. */
  readonly password: string;
}

/** After a wrong password, no other one from the same address is checked for so long. */
const PENALTY_MS = 1_000;

/**
 * Returns a guard for the lock dashboard that asks for a user name and a password, with HTTP Basic authentication. The
 * browser sends both with each request, so use it only over HTTPS or on a trusted network. Wrong passwords are logged, and
 * an address can try one a second.
 *
 * @throws LockConfigError if one of them is missing or empty, for example because a variable is not set.
 */
export function basicAuth(options: BasicAuthOptions): CanActivate {
  assertKnownOptions(options, { user: true, password: true });
  const { user, password } = options;
  for (const [name, value] of Object.entries({ user, password })) {
    if (typeof value === 'string' && value !== '') continue;
    throw new LockConfigError(`basicAuth: ${name} must be a string that is not empty. Is its variable set?`);
  }
  if (user.includes(':')) throw new LockConfigError('basicAuth: user must not contain a colon');
  const log = new Logger('LockDashboard');
  const expected = digestOf(`${user}:${password}`);
  /** Until when no password from an address is checked. */
  const penalties = new Map<string, number>();
  return { canActivate };

  function canActivate(context: ExecutionContext): boolean {
    const http = context.switchToHttp();
    const request = http.getRequest<FrameworkRequest>();
    const [, credentials] = /^Basic +(\S+)$/i.exec(request.headers.authorization ?? '') ?? [];
    if (credentials !== undefined && isRight(credentials, request.ip ?? String(request.socket.remoteAddress))) {
      request.user ??= { name: user };
      return true;
    }
    const response = http.getResponse<ServerResponse & { readonly raw?: ServerResponse }>();
    // The browser asks for the password because of this header.
    (response.raw ?? response).setHeader('www-authenticate', 'Basic realm="Locks", charset="UTF-8"');
    throw new UnauthorizedException('The lock dashboard needs a user name and a password.');
  }

  function isRight(credentials: string, address: string): boolean {
    const now = performance.now();
    for (const [each, until] of penalties) if (until <= now) penalties.delete(each);
    if (penalties.has(address)) {
      throw new HttpException('A wrong password was sent from this address. Try again in a second.', 429);
    }
    // Digests have the same length, so the time of the comparison says nothing about the password.
    if (timingSafeEqual(digestOf(Buffer.from(credentials, 'base64')), expected)) return true;
    penalties.set(address, now + PENALTY_MS);
    log.warn(`Wrong user name or password for the lock dashboard from ${address}`);
    return false;
  }
}

function digestOf(text: string | Buffer): Buffer {
  return createHash('sha256').update(text).digest();
}
