import { createHash, timingSafeEqual } from 'node:crypto';
import type { ServerResponse } from 'node:http';
import { type CanActivate, type ExecutionContext, UnauthorizedException } from '@nestjs/common';
import { CREDENTIAL_RULES, type OptionRules, requireOption, validateOptions } from '../../../utils/validate-options.js';
import { FailedLoginLog } from './failed-login-log.js';
import type { FrameworkRequest } from './framework-request.interface.js';

/** The user name and the password that `basicAuth` accepts. */
export interface BasicAuthOptions {
  /** The user name. It must not contain a colon. */
  readonly user: string;
  /** A random password of at least 20 characters. Load it from the environment or a secret store. */
  readonly password: string;
}

const MIN_PASSWORD_LENGTH = 20;
const OPTION_RULES: OptionRules<BasicAuthOptions> = {
  ...CREDENTIAL_RULES,
  password: requireOption(
    [
      `a string of at least ${MIN_PASSWORD_LENGTH} characters`,
      (value) => typeof value === 'string' && value.length >= MIN_PASSWORD_LENGTH,
    ],
    'Is its variable set? Generate a password with: openssl rand -hex 16',
  ),
};

/**
 * Creates a guard that protects the lock dashboard with HTTP Basic authentication. The browser sends the user name and
 * the password with every request, so use this guard only over HTTPS or on a trusted network.
 *
 * Failed logins are not limited, so the password must be random. They are logged, with at most one line a second.
 *
 * @throws LockConfigError if the user name or the password is missing or empty, for example because an environment
 * variable is not set, if the user name contains a colon, or if the password has fewer than 20 characters.
 */
export function basicAuth(options: BasicAuthOptions): CanActivate {
  validateOptions(options, OPTION_RULES, 'basicAuth');
  const { user, password } = options;
  return new BasicAuthGuard(user, sha256(`${user}:${password}`));
}

/** The guard that `basicAuth` creates. */
class BasicAuthGuard implements CanActivate {
  private readonly failedLogins = new FailedLoginLog();

  constructor(
    private readonly user: string,
    private readonly loginDigest: Buffer,
  ) {}

  canActivate(context: ExecutionContext): boolean {
    const http = context.switchToHttp();
    const request = http.getRequest<FrameworkRequest>();
    const frameworkResponse = http.getResponse<ServerResponse & { readonly raw?: ServerResponse }>();
    const response = frameworkResponse.raw ?? frameworkResponse;
    const credentials = getCredentials(request);
    // Compare digests, which have a fixed length, so that the timing reveals nothing about the password.
    if (credentials !== undefined && timingSafeEqual(sha256(credentials), this.loginDigest)) {
      request.user ??= { name: this.user };
      return true;
    }
    if (credentials !== undefined) this.failedLogins.add(describeAddress(request));
    // This header makes the browser prompt for the credentials.
    response.setHeader('www-authenticate', 'Basic realm="Locks", charset="UTF-8"');
    throw new UnauthorizedException('The lock dashboard needs a user name and a password.');
  }
}

function getCredentials({ headers }: FrameworkRequest): Buffer | undefined {
  const [, encoded] = /^Basic +(\S+)$/i.exec(headers.authorization ?? '') ?? [];
  return encoded === undefined ? undefined : Buffer.from(encoded, 'base64');
}

/** Also names the address of the connection, because `request.ip` may come from a forged header. */
function describeAddress({ ip, socket }: FrameworkRequest): string {
  const remoteAddress = socket?.remoteAddress;
  return ip === undefined || ip === remoteAddress ? String(remoteAddress) : `${ip.slice(0, 50)} via ${remoteAddress}`;
}

function sha256(text: string | Buffer): Buffer {
  return createHash('sha256').update(text).digest();
}
