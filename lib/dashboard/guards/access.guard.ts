import type { IncomingMessage } from 'node:http';
import { isIP } from 'node:net';
import { type CanActivate, type ExecutionContext, ForbiddenException, Inject, Injectable } from '@nestjs/common';
import type { ModuleRef } from '@nestjs/core';
import { validateDashboardOptions, type LockDashboardOptions } from '../lock-dashboard.options.js';

/** An Express or Fastify request. */
export type FrameworkRequest = IncomingMessage & {
  /** Early Nest 10 releases use a version of Fastify that lacks this property and has only `url`. */
  readonly originalUrl?: string;
  readonly body?: unknown;
  /**
   * The IP address of the client. Behind a proxy, it is the user's address only if the application trusts the proxy.
   */
  readonly ip?: string;
  /** The authenticated user, if a guard or a middleware of the application has set it. */
  user?: unknown;
};

/** The injection token of the `AccessConfig`. */
export const ACCESS_CONFIG = 'LOCK_DASHBOARD_ACCESS';

interface AccessConfig {
  readonly hosts: readonly string[];
  readonly guard: CanActivate | undefined;
}

/** Validates the dashboard options, and instantiates the `guard` option if it is a class. */
export async function createAccessConfig(options: LockDashboardOptions, moduleRef: ModuleRef): Promise<AccessConfig> {
  validateDashboardOptions(options);
  const { guard, hosts = [] } = options;
  return {
    hosts: hosts.map(parseHostName),
    guard: typeof guard === 'function' ? await moduleRef.create(guard) : guard,
  };
}

/**
 * Rejects requests whose host name is not in the `hosts` option, to prevent DNS rebinding. In that attack, a website
 * resolves its own name to the address of the application. The browser then treats the website and the application as
 * one origin, so the site could read the dashboard and release locks. `localhost` and IP addresses are always allowed,
 * because no other site can use them as its name.
 *
 * If the host is allowed, this guard delegates to the `guard` option. That option cannot always be applied with
 * `@UseGuards`, because a factory may return it after Nest has read the guards of the controller.
 */
@Injectable()
export class AccessGuard implements CanActivate {
  constructor(@Inject(ACCESS_CONFIG) private readonly config: AccessConfig) {}

  canActivate(context: ExecutionContext): ReturnType<CanActivate['canActivate']> {
    const { guard, hosts } = this.config;
    const { headers } = context.switchToHttp().getRequest<IncomingMessage>();
    const name = parseHostName(headers.host ?? String(headers[':authority'] ?? ''));
    const isAlwaysAllowed = name === 'localhost' || name.endsWith('.localhost') || isIP(name) !== 0;
    if (isAlwaysAllowed || hosts.includes(name)) return guard === undefined || guard.canActivate(context);
    const quoted = JSON.stringify(name);
    throw new ForbiddenException(
      `The lock dashboard does not know the host ${quoted}. If it is a name of your application, add it to the ` +
        `options of LockDashboardModule: hosts: [${quoted}]`,
    );
  }
}

/** Returns the host name without the port and without IPv6 brackets, or an empty string if `host` is invalid. */
function parseHostName(host: string): string {
  const url = `http://${host}`;
  return URL.canParse(url) ? new URL(url).hostname.replace(/^\[|\]$/g, '') : '';
}
