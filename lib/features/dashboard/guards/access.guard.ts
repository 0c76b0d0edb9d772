import { isIP } from 'node:net';
import {
  type CanActivate,
  type ExecutionContext,
  ForbiddenException,
  Inject,
  Injectable,
  Logger,
  type OnApplicationBootstrap,
} from '@nestjs/common';
import { ApplicationConfig, type ModuleRef } from '@nestjs/core';
import { hasGlobalGuard } from '../../../interop/nest-core.adapter.js';
import {
  validateDashboardOptions,
  type LockDashboardExtras,
  type LockDashboardOptions,
} from '../lock-dashboard.options.js';
import type { FrameworkRequest } from './framework-request.interface.js';

/** The injection token of the `AccessConfig`. */
export const ACCESS_CONFIG = 'LOCK_DASHBOARD_ACCESS';

interface AccessConfig {
  readonly hosts: readonly string[];
  readonly guard: CanActivate | undefined;
  readonly decorators: LockDashboardExtras['decorators'];
}

/** Validates the dashboard options, and instantiates the `guard` option if it is a class. */
export async function createAccessConfig(
  options: LockDashboardOptions,
  decorators: LockDashboardExtras['decorators'],
  moduleRef: ModuleRef,
): Promise<AccessConfig> {
  validateDashboardOptions(options);
  const { guard, hosts = [] } = options;
  return {
    hosts: hosts.map(parseHostName),
    guard: typeof guard === 'function' ? await moduleRef.create(guard) : guard,
    decorators,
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
export class AccessGuard implements CanActivate, OnApplicationBootstrap {
  constructor(
    @Inject(ACCESS_CONFIG) private readonly config: AccessConfig,
    @Inject(ApplicationConfig) private readonly application: ApplicationConfig,
  ) {}

  /** Says how to pass a global guard, because its 401 or 403 in the browser does not show what to change. */
  onApplicationBootstrap(): void {
    if (!hasGlobalGuard(this.application) || this.config.decorators !== undefined) return;
    new Logger('LockDashboard').log(
      'The global guards of the application also apply to the lock dashboard, and a browser sends no bearer token. ' +
        'If they reject the page, set decorators: [Public()] and guard: basicAuth({ user, password }) in ' +
        'LockDashboardModule. To hide this message, set decorators: []',
    );
  }

  canActivate(context: ExecutionContext): ReturnType<CanActivate['canActivate']> {
    const { guard, hosts } = this.config;
    const request = context.switchToHttp().getRequest<FrameworkRequest>();
    assertKnownHost(request, hosts);
    return guard === undefined || guard.canActivate(context);
  }
}

function assertKnownHost({ headers }: FrameworkRequest, hosts: readonly string[]): void {
  const name = parseHostName(headers.host ?? String(headers[':authority'] ?? ''));
  const isAlwaysAllowed = name === 'localhost' || name.endsWith('.localhost') || isIP(name) !== 0;
  if (isAlwaysAllowed || hosts.includes(name)) return;
  const quoted = JSON.stringify(name);
  throw new ForbiddenException(
    `The lock dashboard does not know the host ${quoted}. If it is a name of your application, add it to the ` +
      `options of LockDashboardModule: hosts: [${quoted}]`,
  );
}

/** Returns the host name without the port and without IPv6 brackets, or an empty string if `host` is invalid. */
function parseHostName(host: string): string {
  const url = `http://${host}`;
  return URL.canParse(url) ? new URL(url).hostname.replace(/^\[|\]$/g, '') : '';
}
