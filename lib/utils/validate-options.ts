import { LockConfigError } from '../errors/lock-config.error.js';
import { quote, formatValue } from '../errors/messages.js';
import { findForeignOptionAdvice } from './find-foreign-option-advice.js';

/**
 * The allowed values of an option, as a description for the error message and as a predicate. `advice` is appended to
 * the message.
 */
export type OptionRule = readonly [
  expected: string,
  isValid: (value: unknown) => boolean,
  details?: {
    readonly isRequired?: boolean;
    /** Whether the option is not part of the public API, so that no message suggests it. */
    readonly isInternal?: boolean;
    readonly advice?: string;
  },
];

/** A rule for each option, so that the compiler reports an option that has none. */
export type OptionRules<Options> = Readonly<Record<keyof Options, OptionRule>>;

export const BOOLEAN_RULE: OptionRule = ['true or false', (value) => typeof value === 'boolean'];
export const FUNCTION_RULE: OptionRule = ['a function', (value) => typeof value === 'function'];
export const STRING_RULE: OptionRule = ['a string', (value) => typeof value === 'string'];
export const NON_EMPTY_STRING_RULE: OptionRule = ['a string that is not empty', isNonEmptyString];
export const ARRAY_RULE: OptionRule = ['an array', Array.isArray];
export const COUNT_RULE: OptionRule = ['a whole number from 0', (value) => isIntegerInRange(value, 0)];
export const MODULE_NAME_RULE: OptionRule = ['the name of a LockModule', isName];
export const CLOCK_RULE: OptionRule = ['a Clock', (value) => hasMethod(value, 'now'), { isInternal: true }];

export const MISSING_SETTING_ADVICE = 'Is a setting missing?';

/** The rules for credentials that are sent as `user:password`. */
export const CREDENTIAL_RULES: OptionRules<{ user: string; password: string }> = {
  user: requireOption(
    ['a string that is not empty and has no colon', (value) => isNonEmptyString(value) && !value.includes(':')],
    'Is its variable set?',
  ),
  password: requireOption(NON_EMPTY_STRING_RULE, 'Is its variable set?'),
};

/**
 * The options that carry credentials or clients. An error shows only the type of their value. The name decides this
 * instead of the rule, so that a new rule cannot forget it.
 */
const SECRET_OPTION_PATTERN =
  /url|pass|secret|token|^(auth|backend|client|connect|connection|guard|host|key|options|pfx|store|tls|user(name)?)$/i;

/** The strings that an error may quote for other options. A URL or a connection string does not match. */
const QUOTABLE_PATTERN = /^[\w .-]{0,32}$/;

export function isNumberInRange(value: unknown, min: number, max = Infinity): value is number {
  return typeof value === 'number' && value >= min && value <= max;
}

export function isIntegerInRange(value: unknown, min: number, max?: number): value is number {
  return Number.isSafeInteger(value) && isNumberInRange(value, min, max);
}

export function isNonEmptyString(value: unknown): value is string {
  return typeof value === 'string' && value !== '';
}

/** Returns whether the value can name something. A URL cannot, because names appear in messages and logs. */
export function isName(value: unknown): value is string {
  return isNonEmptyString(value) && !value.includes('://');
}

export function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

export function hasMethod(value: unknown, method: string): boolean {
  return typeof (value as Readonly<Record<string, unknown>> | null)?.[method] === 'function';
}

/** Returns a rule that also refuses a missing option. */
export function requireOption([expected, isValid]: OptionRule, advice = ''): OptionRule {
  return [expected, isValid, { isRequired: true, advice }];
}

export function createMillisecondsRule(min: number, max = 2 ** 31 - 1): OptionRule {
  return [`from ${min} to ${max} milliseconds`, (value) => isNumberInRange(value, min, max)];
}

/** Creates the error for an invalid value. The message never contains a secret. */
export function createInvalidOptionError(name: string, value: unknown, expected: string): LockConfigError {
  return new LockConfigError(describeInvalidOption(name, value, expected));
}

/**
 * Validates each option against its rule. Options that are undefined are skipped, unless they are required. Unknown
 * options are refused, because a typo would otherwise be ignored: `mod: 'shared'` would acquire an exclusive lock.
 *
 * @param subject What the options belong to, such as `'RedisBackend'`. It is the prefix of error messages.
 * @throws LockConfigError if `options` is not an object, or if an option is unknown, invalid or missing.
 */
export function validateOptions<Name extends string>(
  options: unknown,
  rules: Readonly<Record<Name, OptionRule>>,
  subject?: string,
): void {
  assertOptionsObject(options, subject);
  for (const name of Object.keys(options)) {
    if (Object.hasOwn(rules, name) || Reflect.get(options, name) === undefined) continue;
    const names = Object.entries<OptionRule>(rules).flatMap(([known, [, , details]]) =>
      details?.isInternal ? [] : known,
    );
    const choices = names.length === 0 ? 'It takes no options.' : `The options are ${names.join(', ')}.`;
    const advice = findForeignOptionAdvice(name, names) ?? choices;
    throw createError(subject, `unknown option ${quote(name)}. ${advice}`);
  }
  for (const name in rules) {
    const [expected, isValid, details] = rules[name];
    const value: unknown = Reflect.get(options, name);
    if (value === undefined ? !details?.isRequired : isValid(value)) continue;
    const problem = describeInvalidOption(name, value, expected);
    throw createError(subject, details?.advice ? `${problem}. ${details.advice}` : problem);
  }
}

/**
 * Validates the options of a backend as `validateOptions` does. If an address or a client was passed in their place,
 * the error shows the right form.
 *
 * @param addressOption The option that takes the address of the server, such as `'url'`.
 */
export function validateBackendOptions<Name extends string>(
  options: unknown,
  rules: Readonly<Record<Name, OptionRule>>,
  backend: string,
  addressOption: NoInfer<Name>,
): void {
  const isClient = 'client' in rules && hasMethod(options, 'connect');
  if (isClient || typeof options === 'string' || options instanceof URL) {
    const form = `new ${backend}({ ${isClient ? 'client' : addressOption} })`;
    throw createError(backend, `the argument must be an object with options. Write ${form}.`);
  }
  validateOptions(options, rules, backend);
}

/**
 * Returns whether the value of an option is an object with options of its own.
 *
 * @throws LockConfigError if one of those options is unknown, invalid or missing.
 */
export function isNestedOptions(
  value: unknown,
  rules: Readonly<Record<string, OptionRule>>,
  subject?: string,
): boolean {
  if (isObject(value)) validateOptions(value, rules, subject);
  return isObject(value);
}

/** @throws LockConfigError if `options` is not an object. */
export function assertOptionsObject(options: unknown, subject?: string): asserts options is object {
  if (!isObject(options)) throw createError(subject, describeInvalidOption('options', options, 'an object'));
}

function createError(subject: string | undefined, problem: string): LockConfigError {
  return new LockConfigError(subject === undefined ? problem : `${subject}: ${problem}`);
}

function describeInvalidOption(name: string, value: unknown, expected: string): string {
  const isSecret = SECRET_OPTION_PATTERN.test(name);
  const isHidden =
    typeof value === 'string'
      ? value !== '' && (isSecret || !QUOTABLE_PATTERN.test(value))
      : isSecret && (typeof value === 'number' || typeof value === 'bigint');
  return `${name} must be ${expected}, not ${isHidden ? `the given ${typeof value}` : formatValue(value)}`;
}
