import { createHash, timingSafeEqual } from 'node:crypto';
import type { ServerResponse } from 'node:http';
import { type CanActivate, type ExecutionContext, HttpException, Logger, UnauthorizedException } from '@nestjs/common';
import { LockConfigError } from '../../errors/lock-config.error.js';
import type { Runtime } from '../../core/runtime.js';
import { assertKnownOptions } from '../../core/utils/validate-options.js';
import type { FrameworkRequest } from './framework-request.interface.js';
import { DeviceCookies } from './device-cookies.js';

/** The user name and the password that `basicAuth` accepts. */
export interface BasicAuthOptions {
  /** The user name. It must not contain a colon. */
  readonly user: string;
  /** The password. Load it from the environment or a secret store instead of writing it in the code. */
  readonly password: string;
}

/** After a failed login, further logins are rejected for this long, without being checked. */
const LOCKOUT_MS = 1_000;

/**
 * Creates a guard that protects the lock dashboard with HTTP Basic authentication. The browser sends the user name and
 * the password with every request, so use this guard only over HTTPS or on a trusted network.
 *
 * Failed logins are logged. After each one, the process rejects new logins for a second. A browser that has logged in
 * before is not affected, because it has a cookie that gives it a separate limit.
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
  return new BasicAuthGuard(user, sha256(`${user}:${password}`));
}

/**
 * The guard that `basicAuth` creates. Its limit ignores IP addresses, because a client can forge its address with
 * `X-Forwarded-For`, and behind a proxy an attacker may have the same address as an operator.
 *
 * @internal
 */
export class BasicAuthGuard implements CanActivate {
  private readonly logger = new Logger('LockDashboard');
  private readonly cookies: DeviceCookies;
  /** When the lockout of each device ends. All requests without a valid cookie share the entry `undefined`. */
  private readonly lockedOutUntil = new Map<string | undefined, number>();

  constructor(
    private readonly user: string,
    private readonly loginDigest: Buffer,
  ) {
    this.cookies = new DeviceCookies(loginDigest);
  }

  /** Prepares `canActivate` to recognize the cookies of other replicas. Without this call, it knows only its own. */
  async prepare(request: FrameworkRequest, runtime: Runtime): Promise<void> {
    if (getCredentials(request) !== undefined) await this.cookies.refreshKey(runtime);
  }

  canActivate(context: ExecutionContext): boolean {
    const http = context.switchToHttp();
    const request = http.getRequest<FrameworkRequest>();
    const frameworkResponse = http.getResponse<ServerResponse & { readonly raw?: ServerResponse }>();
    const response = frameworkResponse.raw ?? frameworkResponse;
    const credentials = getCredentials(request);
    if (credentials !== undefined && this.logIn(credentials, request, response)) {
      request.user ??= { name: this.user };
      return true;
    }
    // This header makes the browser prompt for the credentials.
    response.setHeader('www-authenticate', 'Basic realm="Locks", charset="UTF-8"');
    throw new UnauthorizedException('The lock dashboard needs a user name and a password.');
  }

  /** @throws HttpException with the status 429 during a lockout, whether or not the credentials are correct. */
  private logIn(credentials: Buffer, request: FrameworkRequest, response: ServerResponse): boolean {
    const { cookies, lockedOutUntil } = this;
    const now = performance.now();
    const device = cookies.findDevice(request.headers.cookie);
    for (const [id, until] of lockedOutUntil) if (until <= now) lockedOutUntil.delete(id);
    if (lockedOutUntil.has(device?.id)) {
      response.setHeader('retry-after', LOCKOUT_MS / 1_000);
      throw new HttpException('The lock dashboard has just received a wrong password. Try again in a second.', 429);
    }
    // Compare digests, which have a fixed length, so that the timing reveals nothing about the password.
    if (!timingSafeEqual(sha256(credentials), this.loginDigest)) {
      lockedOutUntil.set(device?.id, now + LOCKOUT_MS);
      this.logger.warn(`Wrong user name or password for the lock dashboard from ${describeAddress(request)}`);
      return false;
    }
    if (device === undefined || device.needsNewCookie)
      response.appendHeader('set-cookie', cookies.create(request.protocol === 'https'));
    return true;
  }
}

function getCredentials({ headers }: FrameworkRequest): Buffer | undefined {
  const [, encoded] = /^Basic +(\S+)$/i.exec(headers.authorization ?? '') ?? [];
  return encoded === undefined ? undefined : Buffer.from(encoded, 'base64');
}

/** Also names the address of the connection, because `request.ip` may come from a forged header. */
function describeAddress({ ip, socket: { remoteAddress } }: FrameworkRequest): string {
  return ip === undefined || ip === remoteAddress ? String(remoteAddress) : `${ip.slice(0, 50)} via ${remoteAddress}`;
}

function sha256(text: string | Buffer): Buffer {
  return createHash('sha256').update(text).digest();
}
