import type { CanActivate, ModuleMetadata, Type } from '@nestjs/common';
import { LockConfigError } from '../errors/lock-config.error.js';
import { assertKnownOptions } from '../core/utils/validate-options.js';
import { requireOptions } from '../lock.providers.js';

/** Options of `LockDashboardModule.forRoot` and of the factory of `forRootAsync`. */
export interface LockDashboardOptions {
  /**
   * Decides who may see the page and free keys: a guard of Nest, as a class or an instance. Nest calls it for every request,
   * which an open page sends every few seconds. A class can inject global providers and what `imports` exports. From a
   * factory, it cannot be request-scoped. `basicAuth({ user, password })` makes one. Default: none, which is an error if
   * `NODE_ENV` is `production`.
   */
  readonly guard?: Type<CanActivate> | CanActivate | undefined;
  /**
   * true: allows a page without a guard in production. Then everyone who can reach the page can release locks, so set
   * it only if something else protects the page, such as a proxy. Default: false.
   */
  readonly insecure?: boolean | undefined;
  /**
   * Host names under which people open the page, such as `['shop.example.com']`. Requests for other names are refused,
   * because another web site may have sent them. Default: none. `localhost` and IP addresses need not be listed.
   */
  readonly hosts?: readonly string[] | undefined;
}

/** Options next to the factory of `LockDashboardModule.forRootAsync`, because Nest needs them before the factory runs. */
export interface LockDashboardExtras {
  /** Path of the page. A global prefix of the application comes before it. Default: `'/locks'`. */
  readonly path?: string | undefined;
  /** Modules that export the providers which `guard` or the factory injects. Default: none. */
  readonly imports?: ModuleMetadata['imports'] | undefined;
}

/** @throws LockConfigError if an option is wrong, or if everyone could open the page in production. */
export function checkOptions(options: LockDashboardOptions & Partial<LockDashboardExtras>): void {
  requireOptions(options, 'LockDashboardModule');
  if (options.path !== undefined) {
    throw new LockConfigError(
      'LockDashboardModule.forRootAsync: set path next to useFactory, because Nest needs it before the factory runs',
    );
  }
  assertKnownOptions(options, { guard: true, hosts: true, insecure: true });
  const { guard, hosts = [], insecure = false } = options;
  if (guard !== undefined && typeof guard !== 'function' && typeof guard?.canActivate !== 'function') {
    throw new LockConfigError(
      'LockDashboardModule: guard must be a guard of Nest: a class with the method canActivate, or an instance of one',
    );
  }
  if (!Array.isArray(hosts) || !hosts.every((host) => typeof host === 'string' && /^[^\s/:]+$/.test(host))) {
    throw new LockConfigError(
      "LockDashboardModule: hosts must be host names without protocol and port, such as ['shop.example.com']",
    );
  }
  if (process.env.NODE_ENV === 'production' && guard === undefined && !insecure) {
    throw new LockConfigError(
      'LockDashboardModule needs a guard with NODE_ENV=production, because the dashboard can release locks. To protect it, ' +
        'set guard to a guard of Nest, such as basicAuth({ user, password }). If a proxy already protects it, set ' +
        'insecure: true',
    );
  }
}
