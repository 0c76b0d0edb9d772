import type { CanActivate, ModuleMetadata, Type } from '@nestjs/common';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { assertFactoryOptions } from '../../utils/validate-async-options.js';
import {
  ARRAY_RULE,
  BOOLEAN_RULE,
  hasMethod,
  isName,
  type OptionRules,
  validateOptions,
} from '../../utils/validate-options.js';

/** Options of `LockDashboardModule.forRoot` and of the factory of `forRootAsync`. */
export interface LockDashboardOptions {
  /**
   * A Nest guard, as a class or an instance, that decides who may view the dashboard and release keys. Use
   * `basicAuth({ user, password })` for a simple password check. The guard runs for every request, and an open page
   * sends a request every few seconds.
   *
   * A guard class can inject global providers, and providers exported by the modules in `imports`. If the factory of
   * `forRootAsync` returns the class, the guard cannot be request-scoped.
   *
   * It is required unless `insecure` is true.
   */
  readonly guard?: Type<CanActivate> | CanActivate | undefined;
  /**
   * Allows a dashboard without a guard. Everyone who can reach the page can then release locks, so enable
   * this option only on your own machine, or if a proxy or a global guard protects the page. Default: false.
   */
  readonly insecure?: boolean | undefined;
  /**
   * The host names under which users open the dashboard, such as `['shop.example.com']`. Requests for other host names
   * are rejected, because they may come from another website (DNS rebinding). The exceptions are `localhost` and IP
   * addresses, which are always allowed. Default: none.
   */
  readonly hosts?: readonly string[] | undefined;
}

/**
 * Options that Nest needs before `useFactory` runs. With `LockDashboardModule.forRootAsync`, set them next to
 * `useFactory`.
 */
export interface LockDashboardExtras {
  /** The path of the dashboard. The global prefix of the application is prepended to it. Default: `'/locks'`. */
  readonly path?: string | undefined;
  /** The modules whose exported providers `guard` or `useFactory` can inject. Default: none. */
  readonly imports?: ModuleMetadata['imports'] | undefined;
  /**
   * Decorators for the controller of the dashboard and for each of its routes. Use them to exempt the dashboard from a
   * global guard that needs a bearer token, which a browser does not send: `decorators: [Public()]`. That also switches
   * off a `guard` of the dashboard that honors `@Public()`. Default: none.
   */
  readonly decorators?: readonly (ClassDecorator & MethodDecorator)[] | undefined;
}

/** @internal */
export const EXTRA_RULES: OptionRules<LockDashboardExtras> = {
  // With a path that is not a string, Nest would mount the dashboard at the root of the application.
  path: ["a string such as '/locks'", (value) => value === '' || isName(value)],
  imports: ARRAY_RULE,
  decorators: [
    'an array of decorators, such as [Public()]',
    (value) => Array.isArray(value) && value.every((decorator) => typeof decorator === 'function'),
  ],
};

const OPTION_RULES: OptionRules<LockDashboardOptions> = {
  guard: [
    'a guard of Nest: a class with the method canActivate, or an instance of one',
    (value) => typeof value === 'function' || hasMethod(value, 'canActivate'),
  ],
  hosts: [
    "host names without protocol and port, such as ['shop.example.com']",
    (value) => Array.isArray(value) && value.every((host) => typeof host === 'string' && /^[^\s/:]+$/.test(host)),
  ],
  insecure: BOOLEAN_RULE,
};

/**
 * @throws LockConfigError if an option is invalid, or if the dashboard would be unprotected.
 *
 * @internal
 */
export function validateDashboardOptions(options: LockDashboardOptions): void {
  assertFactoryOptions(options, EXTRA_RULES, 'LockDashboardModule');
  validateOptions(options, OPTION_RULES, 'LockDashboardModule');
  if (options.guard !== undefined || options.insecure === true) return;
  throw new LockConfigError(
    'LockDashboardModule needs a guard, because the dashboard can release locks. To protect it, set guard to a guard ' +
      'of Nest, such as basicAuth({ user, password }). If a proxy or a global guard protects it, set insecure: true',
  );
}
