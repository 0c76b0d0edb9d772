import { LockConfigError } from '../errors/lock-config.error.js';
import {
  ARRAY_RULE,
  FUNCTION_RULE,
  isObject,
  type OptionRule,
  type OptionRules,
  validateOptions,
} from './validate-options.js';

/** The options of Nest's `ConfigurableModuleAsyncOptions`, with values that have not been checked yet. */
export type AsyncOptions = Partial<
  Record<'imports' | 'inject' | 'provideInjectionTokensFrom' | 'useFactory' | 'useClass' | 'useExisting', unknown>
>;
type ExtraRules = Readonly<Record<string, OptionRule>>;

const ASYNC_OPTION_RULES: OptionRules<AsyncOptions> = {
  imports: ARRAY_RULE,
  inject: ARRAY_RULE,
  provideInjectionTokensFrom: ARRAY_RULE,
  useFactory: FUNCTION_RULE,
  useClass: ['a class', (value) => typeof value === 'function'],
  useExisting: ['an injection token', (value) => ['function', 'string', 'symbol'].includes(typeof value)],
};

/**
 * Validates the argument of a `forRootAsync` method. Nest would ignore an option that belongs in the factory.
 *
 * @param extraRules The rules of the options that are set next to the factory.
 * @throws LockConfigError if an option is unknown or invalid, or if there is no factory.
 */
export function validateAsyncOptions(options: AsyncOptions, extraRules: ExtraRules, moduleName: string): void {
  validateOptions(options, { ...ASYNC_OPTION_RULES, ...extraRules }, `${moduleName}.forRootAsync`);
  if ((options.useFactory ?? options.useClass ?? options.useExisting) === undefined)
    throw new LockConfigError(`${moduleName}.forRootAsync: set useFactory, useClass or useExisting`);
}

/**
 * Checks the value that the options factory of a `forRootAsync` method returned.
 *
 * @param extraRules The rules of the options that are set next to the factory.
 * @throws LockConfigError if the value is not an object, or has one of those options.
 */
export function assertFactoryOptions(options: unknown, extraRules: ExtraRules, moduleName: string): void {
  if (!isObject(options)) {
    const type = options === null ? 'null' : Array.isArray(options) ? 'an array' : typeof options;
    throw new LockConfigError(
      `The factory of ${moduleName}.forRootAsync must return an options object, not ${type}. Is a return missing?`,
    );
  }
  const extra = Object.keys(extraRules).find((name) => Reflect.get(options, name) !== undefined);
  if (extra === undefined) return;
  throw new LockConfigError(
    `${moduleName}.forRootAsync: set ${extra} next to useFactory, because Nest needs it before the factory runs`,
  );
}
