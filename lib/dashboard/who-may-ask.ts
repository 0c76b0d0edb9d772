import type { IncomingHttpHeaders, IncomingMessage } from 'node:http';
import { isIP } from 'node:net';
import { type CanActivate, type ExecutionContext, ForbiddenException, Inject, Injectable } from '@nestjs/common';
import type { ModuleRef } from '@nestjs/core';
import { checkOptions, type LockDashboardOptions } from './options.js';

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

/** Returns why a POST is refused. Returns undefined if the page itself has sent it. */
export function refusalOf(headers: IncomingHttpHeaders): string | undefined {
  if (!isSameOrigin(headers)) {
    return 'Locks can be seen and freed only on the lock dashboard itself, and not from another origin.';
  }
  // A form of another site cannot send JSON without a CORS preflight.
  const isJson = /^application\/json\s*(;|$)/i.test(headers['content-type'] ?? '');
  return isJson ? undefined : 'The Content-Type must be application/json.';
}

/**
 * Returns whether a page of the same origin sent the request, by the headers of the browser. All data and all changes go
 * through it, so no other web site can read keys or free them, even if the application answers all origins (CORS) and the
 * guard knows people by their address. A request without these headers is rejected, because every browser sends one of
 * them with a POST.
 */
function isSameOrigin({ 'sec-fetch-site': site, origin, host }: IncomingHttpHeaders): boolean {
  // Only a browser can set this header. It compares the origins that it sees, even if a proxy changes `host`.
  if (site !== undefined) return site === 'same-origin';
  // Over plain HTTP from another machine, a browser sends only `origin`.
  return origin !== undefined && URL.canParse(origin) && new URL(origin).host === host;
}
