import type { IncomingMessage } from 'node:http';
import { isIP } from 'node:net';
import { type CanActivate, type ExecutionContext, ForbiddenException, Inject, Injectable } from '@nestjs/common';
import type { ModuleRef } from '@nestjs/core';
import { checkOptions, type LockDashboardOptions } from '../lock-dashboard.options.js';

/** A request of Express or Fastify. */
export type FrameworkRequest = IncomingMessage & {
  /** The Fastify of the first releases of Nest 10 has only `url`. */
  readonly originalUrl?: string;
  readonly body?: unknown;
  /** Address of the client. It is that of the user if the application trusts its proxy. */
  readonly ip?: string;
  /** Set by the guards and the middleware of many applications. */
  user?: unknown;
};

/** Injection token of the result of `readAccess`. */
export const ACCESS = 'LOCK_DASHBOARD_ACCESS';

interface Access {
  readonly hosts: readonly string[];
  readonly guard: CanActivate | undefined;
}

/** Checks the options, and creates their guard if it is a class. */
export async function readAccess(options: LockDashboardOptions, modules: ModuleRef): Promise<Access> {
  checkOptions(options);
  const { guard, hosts = [] } = options;
  return { hosts: hosts.map(hostNameOf), guard: typeof guard === 'function' ? await modules.create(guard) : guard };
}

/**
 * Rejects requests for host names that the application does not know. Otherwise any web site could read the page and
 * release locks: it lets its own name resolve to the address of the application, and then the browser takes both for one
 * origin (DNS rebinding). `localhost` and IP addresses are always known, because no site can have them as its name.
 *
 * Then it asks the option `guard`, which a factory may return after Nest has read the guards of the controller.
 */
@Injectable()
export class AccessGuard implements CanActivate {
  constructor(@Inject(ACCESS) private readonly access: Access) {}

  canActivate(context: ExecutionContext): ReturnType<CanActivate['canActivate']> {
    const { guard, hosts } = this.access;
    const { headers } = context.switchToHttp().getRequest<IncomingMessage>();
    const name = hostNameOf(headers.host ?? String(headers[':authority'] ?? ''));
    const isLocal = name === 'localhost' || name.endsWith('.localhost') || isIP(name) !== 0;
    if (isLocal || hosts.includes(name)) return guard === undefined || guard.canActivate(context);
    const quoted = JSON.stringify(name);
    throw new ForbiddenException(
      `The lock dashboard does not know the host ${quoted}. If it is a name of your application, add it to the ` +
        `options of LockDashboardModule: hosts: [${quoted}]`,
    );
  }
}

/** Returns the name without a port and without the brackets of an IPv6 address, or an empty string. */
function hostNameOf(host: string): string {
  const url = `http://${host}`;
  return URL.canParse(url) ? new URL(url).hostname.replace(/^\[|\]$/g, '') : '';
}
