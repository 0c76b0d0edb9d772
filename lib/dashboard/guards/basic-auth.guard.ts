import { createHash, timingSafeEqual } from 'node:crypto';
import type { ServerResponse } from 'node:http';
import { type CanActivate, type ExecutionContext, HttpException, Logger, UnauthorizedException } from '@nestjs/common';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { assertKnownOptions } from '../../core/utils/validate-options.js';
import type { FrameworkRequest } from './access.guard.js';

/** The user name and the password that `basicAuth` accepts. */
export interface BasicAuthOptions {
  /** The user name. It must not contain a colon. */
  readonly user: string;
  /** The password. Load it from the environment or a secret store instead of writing it in the code. */
  readonly password: string;
}

/** After a failed login, all logins from the same IP address are rejected for this long, without being checked. */
const LOCKOUT_MS = 1_000;

/**
 * Creates a guard that protects the lock dashboard with HTTP Basic authentication. The browser sends the user name and
 * the password with every request, so use this guard only over HTTPS or on a trusted network. Failed logins are logged,
 * and are limited to one per second for each IP address.
 *
 * @throws LockConfigError if the user name or the password is missing or empty, for example because an environment
 * variable is not set, or if the user name contains a colon.
 */
export function basicAuth(options: BasicAuthOptions): CanActivate {
  assertKnownOptions(options, { user: true, password: true });
  const { user, password } = options;
  for (const [name, value] of Object.entries({ user, password })) {
    if (typeof value === 'string' && value !== '') continue;
    throw new LockConfigError(`basicAuth: ${name} must be a string that is not empty. Is its variable set?`);
  }
  if (user.includes(':')) throw new LockConfigError('basicAuth: user must not contain a colon');
  const logger = new Logger('LockDashboard');
  const expectedDigest = sha256(`${user}:${password}`);
  /** The time at which the lockout of each IP address ends. */
  const lockedOutUntil = new Map<string, number>();
  return { canActivate };

  function canActivate(context: ExecutionContext): boolean {
    const http = context.switchToHttp();
    const request = http.getRequest<FrameworkRequest>();
    const [, credentials] = /^Basic +(\S+)$/i.exec(request.headers.authorization ?? '') ?? [];
    if (
      credentials !== undefined &&
      verifyCredentials(credentials, request.ip ?? String(request.socket.remoteAddress))
    ) {
      request.user ??= { name: user };
      return true;
    }
    const response = http.getResponse<ServerResponse & { readonly raw?: ServerResponse }>();
    // This header makes the browser prompt for the credentials.
    (response.raw ?? response).setHeader('www-authenticate', 'Basic realm="Locks", charset="UTF-8"');
    throw new UnauthorizedException('The lock dashboard needs a user name and a password.');
  }

  function verifyCredentials(credentials: string, address: string): boolean {
    const now = performance.now();
    for (const [lockedAddress, until] of lockedOutUntil) if (until <= now) lockedOutUntil.delete(lockedAddress);
    if (lockedOutUntil.has(address)) {
      throw new HttpException('A wrong password was sent from this address. Try again in a second.', 429);
    }
    // Compare digests, which have a fixed length, so that the timing reveals nothing about the password.
    if (timingSafeEqual(sha256(Buffer.from(credentials, 'base64')), expectedDigest)) return true;
    lockedOutUntil.set(address, now + LOCKOUT_MS);
    logger.warn(`Wrong user name or password for the lock dashboard from ${address}`);
    return false;
  }
}

function sha256(text: string | Buffer): Buffer {
  return createHash('sha256').update(text).digest();
}
